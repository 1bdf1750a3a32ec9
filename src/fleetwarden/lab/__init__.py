"""Offline backtests that run the production autoscaling code.

Nothing here touches a fleet or a running plane, or sleeps. Time comes from a recording or a fake clock.
"""
