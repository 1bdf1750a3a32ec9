"""Generate folder trees, change them as a release might, and describe them without the copier's tools."""

import hashlib
import os
import shutil
import stat
import subprocess
from pathlib import Path

NAMES = (
    *("rows", "db", "uploads", "a.txt", "complete", "1"),
    *(".hidden", "..two", "-rf", "--", " edge ", "a b", "*", "[x]", "q?", "back\\slash", "it's", '"', "$HOME", "%s"),
    *("line\nbreak", "ends\n", "tab\there", "ünï", os.fsdecode(b"\xff\xfe"), "x" * 200),
)
FILE_MODES, FOLDER_MODES = (0o644, 0o600, 0o000, 0o444, 0o4755, 0o2750), (0o755, 0o700, 0o2775, 0o1777, 0o555, 0o000)
OWNERS = ((0, 0), (70, 71), (1000, 1000), (65534, 65534))
MB = 2**20


def paths_in(root):
    """Every entry, parents first, without following a link."""
    found = [root]
    for path in found:
        if path.is_dir() and not path.is_symlink():
            found += sorted(path.iterdir())
    return found


def is_folder(path):
    return stat.S_ISDIR(path.lstat().st_mode)


def is_file(path):
    return stat.S_ISREG(path.lstat().st_mode)


def describe(root):
    """By relative path, all that a copy has to keep."""
    described, first_names = {}, {}
    for path in paths_in(root):
        status, name = path.lstat(), str(path.relative_to(root))
        entry = {"mode": oct(status.st_mode), "owner": (status.st_uid, status.st_gid)}
        if path.is_symlink():
            entry["target"] = os.readlink(path)  # noqa: PTH115 - a Path would drop a final slash
        elif is_file(path):
            entry["content"] = hashlib.sha256(path.read_bytes()).hexdigest()
            entry["time"] = status.st_mtime_ns
            entry["same as"] = first_names.setdefault((status.st_dev, status.st_ino), name)
            entry["attributes"] = {key: os.getxattr(path, key) for key in os.listxattr(path)}
            entry["sparse"] = status.st_blocks * 512 < status.st_size // 2
        described[name] = entry
    return described


class Gardener:
    """Grows and changes one tree. Its links may lead to `outside`, which nothing may touch."""

    def __init__(self, random, root, outside):
        self.random, self.root, self.outside = random, root, outside
        self.pinned = set()  # mounted on their own, so they are changed only in place

    def grow(self, count):
        for _ in range(count):
            folder = self.random.choice([each for each in paths_in(self.root) if is_folder(each)])
            if not os.path.lexists(path := folder / self.random.choice(NAMES)):
                self.create(path)

    def create(self, path):
        kind = self.random.choice(["file"] * 4 + ["folder"] * 3 + ["link", "link", "hard link", "sparse", "special"])
        twins = [each for each in paths_in(self.root) if is_file(each) and self._can_link(each, path)]
        if kind == "folder":
            path.mkdir()
        elif kind == "link":
            targets = (self.outside, self.outside / "file", "..", "rows", "../missing", "/", "odd\nname/")
            path.symlink_to(self.random.choice(targets))
        elif kind == "hard link" and twins:
            path.hardlink_to(self.random.choice(twins))
        elif kind == "special":
            os.mknod(path, self.random.choice((stat.S_IFIFO, stat.S_IFSOCK)))
        else:
            path.write_bytes(self.random.randbytes(self.random.choice((0, 10, 5000, 70_000))))
            if kind == "sparse":
                os.truncate(path, 2 * MB)
        self.decorate(path)

    def _can_link(self, file, path):
        return file not in self.pinned and file.lstat().st_dev == path.parent.stat().st_dev

    def decorate(self, path):
        os.lchown(path, *self.random.choice(OWNERS))
        if not path.is_symlink():
            path.chmod(self.random.choice(FOLDER_MODES if is_folder(path) else FILE_MODES))
        if is_file(path):
            os.utime(path, ns=(0, self.random.randrange(10**18, 4 * 10**18)))  # also in the future
            if path.stat().st_dev == self.outside.stat().st_dev and self.random.random() < 0.4:
                os.setxattr(path, "user.checksum", self.random.randbytes(8))

    def pin(self):
        """Choose a folder and a file that another container has mounted."""
        plain = [each for each in paths_in(self.root)[1:] if "\n" not in str(each)]
        files = [each for each in plain if is_file(each) and each.stat().st_nlink == 1]
        for candidates in (files, [each for each in plain if is_folder(each)]):
            self.pinned.update(self.random.sample(candidates, min(1, len(candidates))))

    def change(self, count):
        for _ in range(count):
            path = self.random.choice(paths_in(self.root))
            fixed = any(each.is_relative_to(path) for each in (self.root, *self.pinned))
            action = self.random.choice(("write", "decorate", "remove", "replace", "replace"))
            if action == "write" and is_file(path):
                before = path.stat()
                path.write_bytes(self.random.randbytes(before.st_size))
                os.utime(path, ns=(0, before.st_mtime_ns))  # so that only its content differs
            elif action in ("write", "decorate") or fixed:
                self.decorate(path)
            else:
                shutil.rmtree(path) if is_folder(path) else path.unlink()
                if action == "replace":
                    self.create(path)
        self.grow(count // 2)


class Mounts:
    """File systems that a test mounts, and that are removed after it."""

    def __init__(self):
        self.points = []

    def tmpfs(self, point, size_mb, *options):
        point.mkdir(exist_ok=True)
        self._mount("-t", "tmpfs", "-o", ",".join((f"size={size_mb}m", *options)), "tmpfs", point)

    def bind(self, source, point):
        self._mount("--bind", source, point)

    def share(self, folder, *options):
        """Mount a folder over itself, with the restrictions of these options of bindfs."""
        subprocess.run(["bindfs", *options, folder, folder], check=True, capture_output=True)
        self.points.append(folder)

    def _mount(self, *words):
        subprocess.run(["mount", *words], check=True, capture_output=True)
        self.points.append(Path(words[-1]))

    def close(self):
        for point in reversed(self.points):
            subprocess.run(["umount", "--lazy", point], check=False, capture_output=True)
