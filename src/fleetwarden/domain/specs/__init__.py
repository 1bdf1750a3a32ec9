"""Specifications of scaling, watches and maintenance windows."""
