"""Mask the parts of a line that do not look like text, since they may be secrets that the plane does not know.

Whitespace divides a line into chunks. Words, times and versions anchor a chunk. What lies between two anchors is kept
only if it consists of numbers and abbreviations with ordinary punctuation. A word is told from random letters by how
common its pairs of letters are, so no dictionary is needed.
"""

import re
import string
from collections.abc import Collection
from itertools import groupby, pairwise

_SECRET_MIN = 8  # characters of a chunk
_ANCHOR_MIN = 4  # letters; random text often has a shorter word in it
# The cost in bits, as a hexadecimal digit, of each letter after the row's letter. The first column ends the word.
# scripts/letter_pairs.py prints this table.
_PAIR_BITS = (
    "f45344455487545548434565788",  # the start
    "68544975a5b6344e5a34366776a",  # a
    "43656388945937746b446398a58",  # b
    "4396738935f4478289563589b7c",  # c
    "24775277a39a58748a55658a97d",  # d
    "2584466697b955386733486757a",  # e
    "3497644792dc4873794554a8a6f",  # f
    "1587828654fb57558f447588fa8",  # g
    "3388729a93f867738f5656b9b7f",  # h
    "65645555dac945245a543a5d6f5",  # i
    "23f672fff5f68f936f6572f9f7f",  # j
    "2577627583f9595678747685f7c",  # k
    "3387527993b948737d855589b4b",  # l
    "33586289a4c865843f9565aad7f",  # m
    "3484335385a678657a843669b8b",  # n
    "56644866b6b644254d3554657a9",  # o
    "3387637964f838834a354598c5f",  # p
    "37a878af88af6a587f6580a8fff",  # q
    "3385627694c765647f544678a6d",  # r
    "2695837854b7678558843598a6c",  # s
    "2486727a43c867847b445587959",  # t
    "65456466b5fa44364d3439bc9cb",  # u
    "4287b17a93fb97858c778ba8abc",  # v
    "3377637a43b96844794469978cc",  # w
    "2574636a74fa66873a662888668",  # x
    "1866757785fc65463c744976998",  # y
    "3498716f73ff77747f7768f8f77",  # z
)
_SYMBOLS = " " + string.ascii_lowercase
_BITS = {
    first + second: int(digit, 16)
    for first, row in zip(_SYMBOLS, _PAIR_BITS, strict=True)
    for second, digit in zip(_SYMBOLS, row, strict=True)
}
_LETTER_BITS = 3.8  # what each pair of a word may cost on average
_SPARE_BITS = 9  # in a long word, for a rare pair such as that of `maxmemory`
_DIGIT_BITS = 6
_PART_MIN = 2.7  # the mean length of the parts of a name such as `getUserById`
# Words of the trade that are too short to anchor, or whose pairs are rare in English.
_FAMILIAR = re.compile(
    r"api|app|bin|dev|etc|key|lib|log|opt|run|src|srv|tmp|usr|var|www|https?|json|ya?ml|sha256|amazonaws|github"
    r"|postgre(?:s|sql)?|sql(?:ite|alchemy)?|pgbouncer|pgvector?|psycopg|mysql(?:d|dump)?|(?:maria|mongo|influx)db"
    r"|rabbitmq|replicaof|allkeys|nginx|keycloak|web(?:hooks?|authn)|keywords?"
)
_CHUNK = re.compile(r"\*\*\*|(?:(?!\*\*\*)[!-~])+")  # other scripts and earlier masks divide a line as spaces do
_TOKEN = re.compile(
    r"(?P<figure>"
    r"\d{4}-\d\d-\d\d[T_]\d\d[:-]\d\d(?:[:-]\d\d(?:[.,]\d{1,9})?)?(?:Z|[-+]\d\d:?\d\d)?"  # a time
    r"|20\d\d[01]\d[0-3]\dT?[0-2]\d[0-5]\d(?:[0-5]\d)?Z?|1[4-9]\d{11}"  # a time in the name of a migration
    r"|v?\d{1,4}(?:\.\d{1,9}){1,3}(?:[a-z]{1,2}\d?)?"  # a version, an address or a measure
    r"|libstdc\+\+|deb\d\du\d"
    r")(?![A-Za-z0-9])|[A-Za-z0-9]+"
)
_PART = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+")
_NUMBER = re.compile(r"\d{1,10}|\d{1,6}(?:[KMGTk]i?B?|[kmg]b?|[mnu]?s|[hd])|(?:\d{1,3}[hm]){1,2}\d{1,2}s")
_SHORT_WORD = re.compile(r"(?:[A-Z]?[a-z]{1,6}|[a-z]{7}|[A-Z]{1,7})\d{0,3}")
# Error codes such as `HY000` and `42P01`, and names such as `k8s`.
_CODE = re.compile(r"[A-Z]{1,3}\d{3,5}|\d\d[A-Z]\d\d|0x[0-9a-f]{1,4}|[a-z]\d\d?[a-z]|utf8mb\d")
_RARE_PUNCTUATION = re.compile(r"[!#$%&*+?@^~|\\<>;`]")
# A password that a person chose looks like text. Each pattern finds one by its digits or by the key before it.
_CHOSEN_PASSWORDS = (
    re.compile(r"""(?i)(\b(?:requirepass|masterauth) ["']?)[^\s"']{6,}"""),
    re.compile(r"""(?i)((?:password|passwd|passphrase|secret|token) ["']?)(?=[a-z]{3}[^\s"']{0,64}\d)[^\s"']{6,}"""),
    re.compile(r"""(^|[\s"'=(])(?!postgres|python|mariadb)[A-Za-z][a-z]{5,}\d{2,}[!?#$]*(?=[,.:;]?(?:[\s"')]|$))"""),
)
_PUNCTUATED_MIN = 5  # characters of a stretch with rare punctuation
_MIXED_MAX = 2  # tokens with both letters and digits in one stretch


def mask_by_shape(line: str, mask: str, harmless: Collection[str] = ()) -> str:
    """Replace what does not look like text. `harmless` are names and ids that stay as they are."""
    names = sorted((name for name in harmless if len(name) >= _ANCHOR_MIN and name in line), key=len, reverse=True)
    if not names:
        for pattern in _CHOSEN_PASSWORDS:
            line = pattern.sub(lambda found: found[1] + mask, line)
        return _CHUNK.sub(lambda chunk: _mask_chunk(chunk[0], mask), line)
    parts = re.split(rf"(?<![A-Za-z0-9])({'|'.join(map(re.escape, names))})(?![A-Za-z0-9])", line)
    return "".join(part if place % 2 else mask_by_shape(part, mask) for place, part in enumerate(parts))


def _mask_chunk(chunk: str, mask: str) -> str:
    if len(chunk) < _SECRET_MIN:
        return chunk
    pieces, done = [], 0
    for are_anchors, group in groupby(_TOKEN.finditer(chunk), key=_is_anchor):
        stretch = list(group)
        start, end = stretch[0].start(), stretch[-1].end()
        if not are_anchors and _may_be_secret([token[0] for token in stretch], chunk[start:end]):
            pieces += [chunk[done:start], mask]
            done = end
    return "".join(pieces) + chunk[done:]


def _is_anchor(token: re.Match[str]) -> bool:
    return bool(token["figure"] or _FAMILIAR.fullmatch(token[0])) or _is_word(token[0])


def _is_word(token: str) -> bool:
    parts = _PART.findall(token)
    words = [part for part in parts if part.isalpha()]
    letters = sum(map(len, words))
    if letters < max(_ANCHOR_MIN, _PART_MIN * len(words)):
        return False
    is_long = letters >= _SECRET_MIN and letters >= _ANCHOR_MIN * len(words)
    allowed = _LETTER_BITS * (letters + len(words)) + (_SPARE_BITS if is_long else 0)
    return sum(map(_bits, words)) + _DIGIT_BITS * (len(token) - letters) <= allowed


def _may_be_secret(tokens: list[str], text: str) -> bool:
    """Whether the tokens between two anchors may be a secret. `text` has them with their punctuation."""
    if not all(_NUMBER.fullmatch(each) or _SHORT_WORD.fullmatch(each) or _CODE.fullmatch(each) for each in tokens):
        return True
    if len(text) >= _PUNCTUATED_MIN and _RARE_PUNCTUATION.search(text):
        return True
    if sum(not (each.isalpha() or each.isdigit()) for each in tokens) > _MIXED_MAX:
        return True
    words = [word for each in tokens if not each.isdigit() for word in _PART.findall(each) if word.isalpha()]
    letters = sum(map(len, words))
    return letters >= _SECRET_MIN and sum(map(_bits, words)) > _LETTER_BITS * (letters + len(words)) + 2 * _SPARE_BITS


def _bits(word: str) -> float:
    if _FAMILIAR.fullmatch(word.lower()):
        return _LETTER_BITS * len(word)
    return sum(_BITS[first + second] for first, second in pairwise(f" {word.lower()} "))
