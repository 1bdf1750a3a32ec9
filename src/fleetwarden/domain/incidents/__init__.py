"""Turn the failures of services into incidents and their notifications. Everything here is pure.

For one service: `faults.assess` takes a `situation` through `states`, `urgency` and `description` (with `advice`).
For the fleet: `grouping` joins the faults by root cause, `lifecycle` updates each incident with a text from `summary`,
and `notifying` decides when a notification is due.
"""
