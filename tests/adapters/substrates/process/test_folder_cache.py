"""The cache reads a folder again after any change to it, and only then."""

import shutil
from pathlib import Path

import pytest

from fleetwarden.adapters.substrates.process.folder_cache import FolderCache


class Folders:
    def __init__(self, root):
        self.root, self.reads, self.after_read = root, 0, lambda: None
        self.create("old")
        self.cache = FolderCache(root, self._read, lambda files: "broken" not in files.values())

    def create(self, text, name="web"):
        (self.root / name).mkdir(parents=True, exist_ok=True)
        (self.root / name / "0").write_text(text)

    def _read(self, name):
        self.reads += 1
        files = {path.name: path.read_text() for path in self.root.glob(f"{name}/*")}
        self.after_read()
        return files

    def web(self):
        return self.cache.get(["web"])["web"]


@pytest.fixture
def folders(tmp_path):
    made = Folders(tmp_path / "root")
    yield made
    made.cache.close()


def test_an_unchanged_folder_is_read_once(folders):
    assert (folders.web(), folders.web(), folders.reads) == ({"0": "old"}, {"0": "old"}, 1)


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda root: (root / "web/0").write_text("new"), {"0": "new"}),
        (lambda root: (root / "web/1").touch(), {"0": "old", "1": ""}),
        (lambda root: (root / "web/0").rename(root / "web/1"), {"1": "old"}),
        (lambda root: (root / "web/0").unlink(), {}),
        (lambda root: (root / "web").rename(root / "other"), {}),
        (lambda root: root.rename(root.with_name("moved")), {}),
        (shutil.rmtree, {}),
    ],
)
def test_a_change_is_seen_at_once_and_so_is_the_next(folders, change, expected):
    folders.web()
    change(folders.root)
    assert folders.web() == expected
    folders.create("again")
    assert folders.web()["0"] == "again"


def test_a_read_that_a_change_overtook_is_not_kept(folders):
    def change():
        folders.after_read = lambda: None
        folders.create("new")
        folders.cache.get([])

    folders.after_read = change
    assert (folders.web(), folders.web()) == ({"0": "old"}, {"0": "new"})


def test_a_change_whose_event_was_lost_is_seen(folders):
    folders.create("", "busy")
    folders.cache.get(["web", "busy"])
    limit = int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())
    if limit > 100_000:
        pytest.skip("this machine's inotify queue is too long to fill")
    files = [folders.root / "busy" / name for name in "ab"]  # equal consecutive events would be merged
    for number in range(limit + 1):
        files[number % 2].touch()
    folders.create("new")
    assert folders.web() == {"0": "new"}


def test_a_value_that_is_not_cacheable_is_read_every_time(folders):
    folders.create("broken")
    assert (folders.web(), folders.web(), folders.reads) == ({"0": "broken"}, {"0": "broken"}, 2)


def test_without_inotify_every_lookup_reads(folders):
    folders.web()
    folders.cache.close()
    folders.web()
    folders.create("new")
    assert (folders.web(), folders.reads) == ({"0": "new"}, 3)
