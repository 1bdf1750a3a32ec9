"""The words that people read, made from records.

`catalogue` has one entry for each code of a reason, and `speaker` fills an entry in. `stories` words the messages for
people, and `layout` arranges every message. `times`, `labels` and the like format what the CLI and the console
share. The domain and the controllers cannot import this package, apart from the delivery of messages.
"""
