"""Which values of a service's environment, arguments and secret files are secrets.

A name cannot show that a value is harmless, so every value is a secret unless it is short or looks ordinary.
"""

import base64
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import pairwise
from urllib.parse import unquote

SECRET_WORD = (
    r"(?:password|passwd|passphrase|(?<=_)pass|pwd|secret|token|credentials?"  # noqa: S105 - a pattern for names
    r"|(?:api|access|private|secret|signing|encryption)[_-]?key)"
)
FILES_MAX, FILE_BYTES_MAX = 64, 64 * 1024
_NAMED_MIN, _UNNAMED_MIN = 6, 8  # characters; a shorter value would be found in harmless text
_PHRASE_MIN = 16  # from this length, words may be a passphrase
_SECRET_NAME = re.compile(rf"(?i)(?<![A-Za-z])(?:{SECRET_WORD}|authorization|cookie)(?![A-Za-z])")
_SECRET_ENDING = re.compile(r"(?i)(?:password|pass|secret|token|key|salt|pepper|masterauth|_pin|_pw|webhook(?:_url)?)$")
_ABOUT_A_SECRET = re.compile(r"(?i)[_.-](?:file|path|dir|url|uri|endpoint|mode|type|ttl|header)$")
_PATH_NAME = re.compile(r"(?i)(?:file|(?<!hook_)path|dir|home|root|virtual_env)$|^(?:old)?pwd$")
_PLAIN_ENDING = re.compile(
    r"(?i)(?:name|hosts?|user|env|environment|queue|bucket|region|version|_db|database|tz|opts|options|charset"
    r"|collation|app|module|class|image)$"
)
_FILE_NAME = re.compile(
    r"(?i)_?FILE$|(?:(?<=KEY)|(?<=TOKEN)|(?<=SECRET)|(?<=PASSWORD)|(?<=CREDENTIALS))_PATH$|(?<=CREDENTIALS)$|^FILE__"
)
_OUTPUT_FILE = re.compile(r"(?i)(?:log|pid|hist)_?file$")
_LETTERS = r"(?:[A-Z]?[a-z]{1,15}|[A-Z]{1,15})"
_WORD = re.compile(rf"{_LETTERS}\d?|\d{{1,10}}[A-Za-z]{{0,2}}|")
# Within an address or under a plain name: also `redis01`, `k8s` and `ShopApplication`.
_IDENTIFIER = re.compile(
    rf"{_WORD.pattern}|[a-z]{{1,15}}\d\d|[A-Z]?[a-z0-9]{{1,7}}|(?:(?=[AEIOU]|.[a-z]*[aeiouy])[A-Z][a-z]{{1,15}})+"
)
_UNPRONOUNCEABLE = re.compile(  # a run of consonants, or in a long word a pair of letters that words do not have
    r"(?i:[b-df-hj-np-tv-xz]{6})|(?<![a-z])(?=[a-z]{9})[a-z]*?"
    r"(?:q[a-kmnp-tv-z]|j[bcfghjklmnpqrtvxyz]|[vz][bfjkqwx]|[bcfghkmpw][xz]|[fghkpw][jqv]|x[gjkqz])"
)
_SEPARATOR = re.compile(r"[-_./:,=?& ]")
_IDENTIFIER_SEPARATOR = re.compile(r"[-_./:,=?& @+]")
_HOST = r"(?:[\w-]++\.)+(?:[A-Za-z]+|\d+)(?::\d+)?|[\w-]++:\d{2,5}"
_ADDRESS = re.compile(rf"\.{{0,2}}/.*|--.*|[a-z][a-z0-9+:]*://.*|(?:[a-z._-]+@)?(?:{_HOST})(?:,(?:{_HOST}))*")
_LOGIN = re.compile(r"(?:^|(?<=://))[^\s/:@]*:(?!//)(\S+)@")
_FIELD = re.compile(
    r"""(?<![\w.-])([\w.-]{1,128})["']?\s{0,64}[=:]\s{0,64}(?:"([^"]*)"|'([^']*)'|(?!//\w+[.:/@])([^\s;&,]+))"""
)
_SETTING = re.compile(r"""([\w.-]++)[\s:=]++([^"'].*)|<([\w.-]++)[^>]*+>([^<]+)<.*""")  # a line without quotes
_SECTION = re.compile(r"\[+[\w.:/-]+\]+|</?[\w.:-]+/?>|[\w.-]+:")  # a heading in INI, TOML, XML or YAML
_PASSWORD_DIRECTIVE = re.compile(r"(?i)[\w.-]*(?:pass|password|masterauth)")
_ITEM = re.compile(r"""[^\s,;:"'\[\]{}<>()@/|=]{8,}""")
_LONG_RUN = re.compile(r"[A-Za-z0-9+]{16}")  # a key in base64 may begin like a path
_PART = re.compile(r"[A-Za-z0-9_+-]{12,}")
_SCRIPT_DEPTH_MAX = 3  # of quoted scripts within scripts
_SCRIPT_OPTION = re.compile(r"-[a-z]{0,4}c|CMD-SHELL")  # as in `sh -ec SCRIPT`
_ASSIGNMENT = re.compile(r"([\w.-]+)=(.+)", re.DOTALL)
_DEFAULT_VALUE = re.compile(r"\$\{(\w+):?[-=]([^}]+)\}")  # ${NAME:-value}
_USER_OPTIONS = ("-u", "--user")
_USER_AND_PASSWORD = re.compile(r"([^:]+):(?!//)(.+)")
_AUTH_NAME = re.compile(r"(?i)auth$")
_AUTH_METHOD = re.compile(r"(?:[A-Z]?[a-z]{1,15}|oauth2|md5|x509|sha-?\d+)(?:[-_.,](?:[a-z]{1,15}|\d{1,3}))*")
_AUTHORIZATION_SCHEME = re.compile(r"(?i)bearer|basic|token")
_AUTHORIZATION = re.compile(r"(?i)authorization: ?(?:bearer|basic|token) ([^\s\"']+)")


def names_secret(name: str) -> bool:
    """Whether a field of that name holds a secret: `api_key`, `Token`, `db.password`, `adminPassword`."""
    spaced = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name[:256])
    return _SECRET_NAME.search(spaced) is not None


def is_secret_name(name: str) -> bool:
    """Whether a variable's name makes any value a secret: `PGPASSWORD` or `APP_KEY`, but not `TOKEN_URL`."""
    return _SECRET_ENDING.search(name) is not None or (names_secret(name) and not _ABOUT_A_SECRET.search(name))


def secret_values(environment: Mapping[str, str]) -> frozenset[str]:
    """Return the texts to mask for this environment.

    A name may begin with `ORIGIN/`, so that one mapping can contain the variables of several origins.
    """
    return frozenset(each for name, value in environment.items() for each in _of(name.rpartition("/")[2], value))


def files_named_in(environment: Mapping[str, str]) -> dict[str, str]:
    """The paths that variables such as `DB_PASSWORD_FILE` name, each with the name of its content."""
    inputs = (name for name, path in environment.items() if path and not _OUTPUT_FILE.search(name))
    named = [(environment[name], _FILE_NAME.sub("", name)) for name in inputs if _FILE_NAME.search(name)]
    return dict(named[:FILES_MAX])


def argument_variables(*commands: Sequence[str]) -> dict[str, str]:
    """The words of commands as variables, each under the name that the command gives it, if any."""
    found = (each for words in commands for each in _values_in_command(words, _SCRIPT_DEPTH_MAX))
    literal = (each for each in found if not each[1].startswith(("$", "`")))
    return {f"argument {number}/{name}": value for number, (name, value) in enumerate(dict.fromkeys(literal))}


def has_named_secret(words: Sequence[str]) -> bool:
    """Whether an option, an assignment or a URL among these words has a password."""
    return any(is_secret_name(name.rpartition("/")[2]) for name in argument_variables(words))


def _values_in_command(words: Sequence[str], depth: int) -> Iterator[tuple[str, str]]:
    """Yield a (name, value) pair for each value in a command.

    A word with spaces may be a script, and is searched as a command too.
    """
    yield from (("secret", password) for password in _short_option_passwords(words))
    for place, (before, word) in enumerate(pairwise(["", *words])):
        option = before if before.startswith("-") and "=" not in before and not word.startswith("-") else ""
        if option:
            yield from [("secret", word)] if is_secret_name(option) else _auth_secret(option, word)
        yield from _secrets_in_word(word, is_script=_SCRIPT_OPTION.fullmatch(before) is not None)
        if len(word.split()) > 1:
            yield from _values_in_command(_shell_words(word), depth - 1) if depth else ()
        elif assignment := _ASSIGNMENT.fullmatch(word):
            yield from _plain_value(assignment[1], assignment[2])
        elif place and not word.startswith("--"):  # an error names the program or an option
            yield from _plain_value(option, word[2:] if word.startswith("-") else word)


def _plain_value(name: str, value: str) -> Iterator[tuple[str, str]]:
    """Yield a command's value as a variable, unless it is a login, of which only the password is secret."""
    if not (_AUTH_NAME.search(name) or name in _USER_OPTIONS):
        yield name.replace("-", "_"), value


def _short_option_passwords(words: Sequence[str]) -> Iterator[str]:
    """The passwords of `-u NAME -pVALUE`, `-u NAME:VALUE` and `redis-cli -a VALUE`, which may look like words."""
    has_user = any(word.startswith(_USER_OPTIONS) for word in words)
    is_redis = any(word.endswith(("redis-cli", "valkey-cli")) for word in words)
    for before, word in pairwise(["", *words]):
        if has_user and word.startswith("-p"):
            yield word[2:]
        elif before in _USER_OPTIONS and (login := _USER_AND_PASSWORD.fullmatch(word)) and login[1] != login[2]:
            yield login[2]
        elif is_redis and before == "-a":
            yield word


def _secrets_in_word(word: str, *, is_script: bool) -> Iterator[tuple[str, str]]:
    """Yield the named secrets in a word's assignments, options, headers, JSON fields and URLs.

    In `--env=NAME=value`, the value has a name itself.
    """
    named = [*_fields(word), *_DEFAULT_VALUE.findall(word)]
    named += [inner for _, value in named for inner in _fields(value)]
    if not is_script and (assignment := _ASSIGNMENT.fullmatch(word)):
        named.append((assignment[1], assignment[2]))
    for name, value in named:
        if is_secret_name(name) and not _AUTHORIZATION_SCHEME.fullmatch(value):
            yield name, value.strip("\"'")
        else:
            yield from _auth_secret(name, value.strip("\"'"))
    yield from (("secret", credentials) for credentials in _AUTHORIZATION.findall(word))
    if "://" in word:
        yield from (("secret", password) for password in _LOGIN.findall(word))


def _auth_secret(name: str, value: str) -> Iterator[tuple[str, str]]:
    """The secret of an option such as `--auth`, which may also take a method, a path or an address."""
    if not _AUTH_NAME.search(name) or "://" in value:
        return
    _, is_login, password = value.partition(":")
    is_method = _AUTH_METHOD.fullmatch(value) and not _UNPRONOUNCEABLE.search(value)
    is_path = value.startswith(("/", "./")) and not _LONG_RUN.search(value)
    if is_login:
        yield "secret", password
    elif not (is_method or is_path):
        yield "secret", value


def _shell_words(script: str) -> list[str]:
    """The words as a shell would split them, or else by spaces if its quotes do not match."""
    lexer = shlex.shlex(script, posix=True, punctuation_chars=True)
    lexer.whitespace_split, lexer.commenters = True, ""
    try:
        return list(lexer)
    except ValueError:
        return [word.strip("\"';") for word in script.split()]


def file_variables(name: str, content: bytes) -> dict[str, str]:
    """Return a file's content as variables in which to look for secrets.

    A file of several lines may be a configuration, so only its values count. A database or another binary file yields
    nothing: its text is the application's data.
    """
    if len(content) > FILE_BYTES_MAX or b"\0" in content:
        return {}
    lines = content.decode("utf-8-sig", "replace").strip().splitlines()
    if len(lines) == 1 and (" " not in lines[0] or is_secret_name(name)):
        return {name: lines[0]}
    values = (each for line in lines for each in _values_in_line(line.strip()))
    return {f"{name}/{number}/{key}": value for number, (key, value) in enumerate(values)}


def settings_variables(content: bytes) -> dict[str, str]:
    """Return the values of a file that may contain secrets, without its sentences.

    The file may be a script, whose sentences must stay readable in output.
    """
    values = file_variables("", content)
    return {name: value for name, value in values.items() if " " not in value or is_secret_name(name)}


def _values_in_line(line: str) -> Iterator[tuple[str, str]]:
    yield from (fields := list(_fields(line)))
    if " " not in line and (line.endswith("=") or not fields) and not _SECTION.fullmatch(line):
        yield "", line
    if (setting := _SETTING.fullmatch(line)) and is_secret_name(key := setting[1] or setting[3]):
        yield key, (value := setting[2] or setting[4])
        if _PASSWORD_DIRECTIVE.fullmatch(key):  # a program may quote its words one by one
            yield key, value.partition(" ")[0]
    yield from (("", item) for item in _ITEM.findall(_FIELD.sub(" ", line)) if not _is_identifiers(item))


@lru_cache(maxsize=4_096)
def _of(name: str, value: str) -> frozenset[str]:
    found = {secret for line in value.splitlines() for secret in _secret_candidates(name, line.strip())}
    found |= {inner for secret in found for inner in _secret_candidates("", _decode_base64(secret))}
    return frozenset(secret for secret in found if len(secret) >= _NAMED_MIN)


def _decode_base64(value: str) -> str:
    """The text that a base64 value holds, or ""."""
    try:
        return base64.b64decode(value, validate=True).decode("ascii").strip()
    except ValueError:
        return ""


def _secret_candidates(name: str, value: str) -> Iterator[str]:
    """Yield what may be a secret in a variable: its whole value, and parts such as the password in a URL."""
    if value.startswith("/") and _PATH_NAME.search(name) and not _LONG_RUN.search(value):
        return
    passwords = [*_LOGIN.findall(value), *(part for key, part in _fields(value) if is_secret_name(key))]
    yield from (form for password in passwords for form in (password, unquote(password)))
    if is_secret_name(name) or not _is_ordinary(name, _LOGIN.sub("", value) if "://" in value else value):
        yield value
        yield from (part for _, part in _fields(value) if not _is_ordinary("", part))
        yield from (part for part in _PART.findall(value) if not _is_words(part))
        yield from (item for item in _ITEM.findall(value) if not _is_identifiers(item))


def _fields(text: str) -> Iterator[tuple[str, str]]:
    return ((key, "".join(values)) for key, *values in _FIELD.findall(text))


def _is_ordinary(name: str, value: str) -> bool:
    if len(value) < _UNNAMED_MIN or (len(value) < _PHRASE_MIN and _is_words(value)):
        return True
    if "://" in value and any(each != each.lower() and not _is_words(each) for each in _ITEM.findall(value)):
        return False
    return bool(_ADDRESS.fullmatch(value) or _PLAIN_ENDING.search(name)) and _is_identifiers(value)


def _is_words(text: str) -> bool:
    return not _UNPRONOUNCEABLE.search(text) and all(map(_WORD.fullmatch, _SEPARATOR.split(text)))


def _is_identifiers(text: str) -> bool:
    return not _UNPRONOUNCEABLE.search(text) and all(map(_IDENTIFIER.fullmatch, _IDENTIFIER_SEPARATOR.split(text)))
