"""The programs that run in the plane's helper containers: the copier and the port probe.

They use only the standard library, each other and `health.port_requests`, since the plane sends their source to any
Python 3.15.
"""
