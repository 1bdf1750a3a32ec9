"""Recognise secrets, and keep them out of the text that is stored or shown."""
