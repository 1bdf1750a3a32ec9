"""Control loops, which read state, apply domain logic and act through ports.

Controllers only propose. One gate decides and one executor acts. They coordinate through the store, so any of them can
crash between steps and another can continue. No controller imports a store or adapter, and only the executor imports
the actuation port.
"""
