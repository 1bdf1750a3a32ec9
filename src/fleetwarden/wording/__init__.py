"""The words that people read, made from records.

`catalogue` has one entry for each code of a reason, and `sentences` fills an entry in. `stories` words the messages for
people, and `layout` arranges every message. The domain and the controllers cannot import this package, apart from the
delivery of messages.
"""
