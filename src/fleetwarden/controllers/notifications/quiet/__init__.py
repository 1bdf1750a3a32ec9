"""The quiet style of a target: one message for each story.

`notices` decides what becomes of each routed notice, and `review` tells the stories that have ended.
"""
