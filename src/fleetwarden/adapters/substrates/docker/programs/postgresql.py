"""Count the databases of a PostgreSQL server that hold somebody's tables, from its files alone.

Catalogue rows are found by their fixed-length fields, so no login is needed. What they do not explain counts as in use.
"""

import os
import re
import struct
from collections.abc import Iterator

FIRST_USER_OID = 16_384  # PostgreSQL names its own objects, and their original files, by lower numbers
FILE_BYTES_MAX = 2**23  # no catalogue of a database without tables is larger
_PG_CLASS, _PG_DEPEND, _PG_NAMESPACE, _PG_EXTENSION = 1259, 2608, 2615, 3079
_NAME_BYTES = 64
_ROW_HEADER, _XMAX_INVALID = struct.Struct("=4xI12xH2x"), 0x0800


def databases_in_use(folder: str) -> int:
    """Count the databases with user tables in a PostgreSQL data folder.

    Templates do not count, nor does a database `postgres` that has only extensions or rewritten catalogues.
    """
    with open(f"{folder}/PG_VERSION") as file:
        major = int(file.read().partition(".")[0])
    shared = b"".join(_contents(f"{folder}/global"))
    count = 0
    for oid in (int(each) for each in os.listdir(f"{folder}/base") if each.isdecimal()):
        files = f"{folder}/base/{oid}"
        has_new_files = any(name.isdecimal() and int(name) >= FIRST_USER_OID for name in os.listdir(files))
        if has_new_files and not _is_template(shared, oid, major):
            count += oid >= FIRST_USER_OID or not _has_no_own_tables(files)
    return count


def _contents(folder: str) -> Iterator[bytes]:
    for entry in os.scandir(folder):
        if entry.name.isdecimal() and entry.stat().st_size <= FILE_BYTES_MAX:
            with open(entry.path, "rb") as file:
                yield file.read()


def _is_template(shared: bytes, oid: int, major: int) -> bool:
    """Whether pg_database marks the database with this OID as a template.

    A row has the OID, name, owner and encoding, the locale or its provider, and `datistemplate`.
    """
    locale = rb"[cib]" if major >= 15 else rb"[ -~][ -~\0]{%d}" % (2 * _NAME_BYTES - 1)
    name = rb"[ -~][ -~\0]{%d}\0" % (_NAME_BYTES - 2)
    return (
        re.search(re.escape(struct.pack("=I", oid)) + name + rb".{8}" + locale + b"\x01", shared, re.DOTALL) is not None
    )


def _has_no_own_tables(folder: str) -> bool:
    """Whether all of a database's user tables, if it has any, belong to extensions.

    In pg_depend, each table depends on its schema, and an extension's table on that extension too.
    """
    tables, of_extensions = set[int](), set[int]()
    for content in _contents(folder):
        tables |= _dependants(content, _PG_NAMESPACE, b"n")
        of_extensions |= _dependants(content, _PG_EXTENSION, b"e")
    original = f"{folder}/{_PG_DEPEND}"  # a rewrite empties it, and a checkpoint removes it
    is_rewritten = not (os.path.exists(original) and os.path.getsize(original))
    return (is_rewritten or bool(of_extensions)) and tables <= of_extensions


def _dependants(content: bytes, on_class: int, kind: bytes) -> set[int]:
    """Return the users' relations that these rows of pg_depend make depend on an object of that class."""
    relation, referenced = (re.escape(struct.pack("=I", each)) for each in (_PG_CLASS, on_class))
    row = relation + rb"(.{4})\0{4}" + referenced + rb".{4}\0{4}" + kind
    found = (each for each in re.finditer(row, content, re.DOTALL) if not _is_deleted(content, each.start()))
    oids = (struct.unpack("=I", each[1])[0] for each in found)
    return {oid for oid in oids if oid >= FIRST_USER_OID}


def _is_deleted(content: bytes, row_at: int) -> bool:
    """Whether the row at this offset has been deleted.

    The header before a row has the transaction that deleted it, and a flag if that transaction was aborted.
    """
    deleted_by, flags = _ROW_HEADER.unpack_from(content, row_at - _ROW_HEADER.size)
    return bool(deleted_by) and not flags & _XMAX_INVALID
