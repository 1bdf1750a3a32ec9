"""Implementation of the Python API for programs that embed or call a plane."""
