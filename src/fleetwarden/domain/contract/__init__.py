"""The scaling contract, schema_version "1": immutable records of an elastic service and its changes.

Other systems may depend on these records. They have no side effects, never read a clock and reject unknown fields. Any
addition needs a new schema_version, with fixtures showing that old records still load.
"""
