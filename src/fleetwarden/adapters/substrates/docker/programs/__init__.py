"""The programs that run in the plane's helper containers: the copier and the port probe.

They use only the standard library and each other, since the plane sends their source to any Python 3.15.
"""
