"""Autoscaling setup, and operations on intents, signals and shadow runs."""
