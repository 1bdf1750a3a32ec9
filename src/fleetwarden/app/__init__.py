"""The application layer: the composition root, and the operations that users and agents can call.

Only this layer knows concrete classes. The web layer and CLI both go through it, so roles and attribution are checked
in one place.
"""
