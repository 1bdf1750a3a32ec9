"""Loads configuration files into syntax trees and snapshots.

This is the only package that parses YAML. The domain layer validates and interprets the values.
"""
