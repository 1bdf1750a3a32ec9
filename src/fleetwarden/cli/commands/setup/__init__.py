"""Commands that configure, start, diagnose and stop a plane."""
