"""The notifier: which messages a target gets, and when. Pure, and free of words.

`plan` is the entry. For a target that people read, `stories` takes each notice, and `review` tells what has ended.
"""
