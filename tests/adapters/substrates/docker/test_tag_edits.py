"""The edit of a tag changes no other byte of a file."""

import pytest

from fleetwarden.adapters.substrates.docker.compose.tag_edits import NotUtf8, missing_assignment, tag_edits

OLD, NEW = "localhost:5000/app:v1.2-slim", "localhost:5000/app:v1.10-slim"
BOM = "\ufeff"
FILE = "# Café 😀 v1.2-slim\nservices:\n  db:\n    image: {old}\n  web:\n    image: {value}  # was v1.2-slim\n"


def first_edit(value, env=b""):
    files = {"compose.yml": FILE.format(old=OLD, value=value).encode()}
    return next(tag_edits(files, {".env": env}, "web", OLD, NEW), None)


@pytest.mark.parametrize(
    "value",
    [OLD, f'"{OLD}"', f"'{OLD}'", "${HOST}/app:v1.2-slim", "$HOST/app:v${TAG:-1.2}-slim", f"${{IMAGE-{OLD}}}"],
)
def test_the_tag_is_changed_in_the_image_value(value):
    assert first_edit(value).after == FILE.format(old=OLD, value=value.replace("1.2", "1.10")).encode()


@pytest.mark.parametrize(
    ("value", "line"),
    [
        ("localhost:5000/app:${TAG}", "TAG=v1.2-slim"),
        ("localhost:5000/app:${TAG:-v1.2-slim}", 'export TAG = "v1.2-slim" # pinned'),
        ("localhost:5000/app:v${TAG:?unset}-slim", "TAG='1.2'"),
        ("$TAG", f"TAG={OLD}"),
    ],
)
def test_the_tag_is_changed_in_the_last_line_of_its_variable(value, line):
    others = "# café\r\nTAG=v1.2-slim\r\nOTHER_TAG=v1.2-slim\r\n".encode()
    edit = first_edit(value, others + line.encode())
    assert (edit.file, edit.after) == (".env", others + line.replace("1.2", "1.10").encode())


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("mark", ["", BOM])
def test_line_endings_and_a_byte_order_mark_are_kept(newline, mark):
    def saved(image):
        return (mark + FILE.format(old=OLD, value=image)).replace("\n", newline).encode()

    assert [each.after for each in tag_edits({"compose.yml": saved(OLD)}, {}, "web", OLD, NEW)] == [saved(NEW)]


@pytest.mark.parametrize("encoding", ["utf-16", "cp1252"])
def test_a_file_in_another_encoding_is_named_and_not_edited(encoding):
    with pytest.raises(NotUtf8, match=r"encoding of \.env is not UTF-8.*save it as UTF-8"):
        first_edit("localhost:5000/app:${TAG}", "# café\nTAG=v1.2-slim".encode(encoding))


def test_the_last_file_that_sets_the_image_is_edited():
    own, bare = f"services: {{web: {{image: '{OLD}'}}}}".encode(), b"services: {web: {init: true}}"
    assert [each.file for each in tag_edits({"a": own, "b": own, "c": bare}, {}, "web", OLD, NEW)] == ["b"]


@pytest.mark.parametrize("web", ["{image: *image}", "{<<: *base}", f"{{image: &own '{OLD}'}}"])
def test_a_tag_behind_an_anchor_is_edited_where_it_is_written(web):
    text = f"x-base: &base {{image: &image '{OLD}'}}\nservices: {{web: {web}}}"
    edit = next(tag_edits({"compose.yml": text.encode()}, {}, "web", OLD, NEW))
    assert edit.after.decode() == NEW.join(text.rsplit(OLD, 1))


@pytest.mark.parametrize(
    ("value", "env", "line"),
    [
        ("${HOST:-localhost:5000}/app:${TAG:-v1.2-slim}", b"", "TAG=v1.10-slim"),
        ("localhost:5000/app:v${TAG-1.2}-slim", b"TZ=UTC", "TAG=1.10"),
        ("localhost:5000/app:${TAG:-v1.2-slim}", b"TAG=v1.2-slim", ""),
        (OLD, b"", ""),
    ],
)
def test_a_tag_from_the_default_of_an_unset_variable_names_the_missing_line(value, env, line):
    files = {"compose.yml": FILE.format(old=OLD, value=value).encode()}
    assert missing_assignment(files, {".env": env}, "web", OLD, NEW) == line
