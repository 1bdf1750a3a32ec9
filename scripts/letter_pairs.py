"""Print the table `_PAIR_BITS` of `domain/secrets/word_shapes.py`, from the words in Python's standard library."""

import math
import re
import string
import sysconfig
from collections import Counter
from itertools import pairwise
from pathlib import Path

SYMBOLS = " " + string.ascii_lowercase  # a space is the edge of a word
LEFT_OUT = {"site-packages", "dist-packages", "test", "encodings"}
BITS_MAX = 15  # one hexadecimal digit


def main() -> None:
    library = Path(sysconfig.get_path("stdlib"))
    words: Counter[str] = Counter()
    for file in library.rglob("*.py"):
        if not LEFT_OUT.intersection(file.relative_to(library).parts):
            words.update(re.findall("[A-Z]?[a-z]{2,}", file.read_text(errors="replace")))
    pairs: Counter[tuple[str, str]] = Counter()
    for word, count in words.items():
        for pair in pairwise(f" {word.lower()} "):
            pairs[pair] += int(math.log2(count))  # so that frequent words do not drown the others
    for first in SYMBOLS:
        total = sum(pairs[first, second] for second in SYMBOLS)
        bits = (min(BITS_MAX, round(math.log2(total / (pairs[first, second] + 0.01)))) for second in SYMBOLS)
        print(f'    "{"".join(f"{each:x}" for each in bits)}",  # {first.strip() or "the start"}')


if __name__ == "__main__":
    main()
