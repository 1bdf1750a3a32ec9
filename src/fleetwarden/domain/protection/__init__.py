"""What an update can change, and which of that it copies first. Pure.

A substrate reports facts (`layout`), one function decides (`decision`), and every reader uses its result (`record`).
A guess, as from a name, may add a copy or a question. It never removes one, and never stops another application.
"""
