"""Keep what Compose has resolved of each project while its files are unchanged, since each run of it is costly.

The results are also saved, for the next plane and for `doctor`. Losing them costs only another run.
"""

import re
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Lock

import msgspec

from fleetwarden._fsync import atomic_write
from fleetwarden.domain.identifiers import digest

CACHE = "compose"  # the folder of the results, beside the state files
PROJECTS_MAX = 2_000
UNSTAMPED_S = 60.0  # how long a result lasts if the project's files refer to further ones
_FURTHER_FILES = re.compile(rb"include|extends")

Stamps = list[tuple[int, ...]]


def stamp_of(file: str) -> tuple[int, ...]:
    """Return values that change with the file, or none if there is no such file."""
    with suppress(OSError, ValueError):
        if Path(file).is_absolute():
            status = Path(file).stat()
            return status.st_ino, status.st_size, status.st_ctime_ns
    return ()


def refers_to_further_files(files: Sequence[str]) -> bool:
    try:
        return any(_FURTHER_FILES.search(Path(file).read_bytes()) for file in files)
    except OSError:
        return True


class ProjectCache[Result]:
    """Results of the type `kind`, which must contain no secret. Without `writes`, the `folder` is only read."""

    def __init__(self, kind: type[Result], folder: Path | None, *, writes: bool) -> None:
        self._decoder = msgspec.json.Decoder(tuple[Stamps, kind])  # type: ignore[valid-type]
        self._folder, self._writes = folder, writes
        self._known: dict[str, tuple[Stamps, Result, float]] = {}  # with the time at which each expires
        self._locks = defaultdict[str, Lock](Lock)

    def get(
        self,
        project: Sequence[str],
        files: Sequence[str],
        env_files: Sequence[str],
        resolve: Callable[[], Result | None],
    ) -> Result | None:
        """Return the result for these files as they are now. `resolve` runs only if there is none."""
        key = digest([project, files, env_files])[-16:]
        with self._locks[key]:
            stamps = [stamp_of(each) for each in (*files, *env_files)]
            if (known := self._known.get(key)) is not None and known[0] == stamps and time.monotonic() < known[2]:
                return known[1]
            is_stamped = not refers_to_further_files(files)
            result = self._read(key, stamps) if is_stamped else None
            if result is None and (result := resolve()) is not None and is_stamped:
                self._write(key, stamps, result)
            if len(self._known) >= PROJECTS_MAX:
                self._known.clear()
            if result is not None:
                self._known[key] = stamps, result, float("inf") if is_stamped else time.monotonic() + UNSTAMPED_S
            return result

    def _read(self, key: str, stamps: Stamps) -> Result | None:
        if self._folder is not None:
            with suppress(OSError, ValueError, msgspec.DecodeError):
                saved: tuple[Stamps, Result] = self._decoder.decode((self._folder / key).read_bytes())
                return saved[1] if saved[0] == stamps else None
        return None

    def _write(self, key: str, stamps: Stamps, result: Result) -> None:
        if self._folder is not None and self._writes:
            with suppress(OSError):
                self._folder.parent.mkdir(mode=0o700, exist_ok=True)
                self._folder.mkdir(exist_ok=True)
                with atomic_write(self._folder / key) as file:
                    file.write(msgspec.json.encode((stamps, result)))
