"""The domain layer: values, rules and pure decision functions.

Nothing here may use a clock, file, socket, random number or logger. Inputs are arguments and decisions are return
values, so simulations, backtests and the live plane share the same logic.
"""
