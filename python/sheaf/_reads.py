"""The files that calls read. A worker has a copy of this module, which therefore needs only the standard library."""

from __future__ import annotations

import functools
import hashlib
import os
import pickle
import stat
import sys
from types import FrameType
from typing import Any

# A version is empty for a missing file, and else its stamp, unless it begins with one of these.
CONTENT = "#"  # the digest of a small file, which a script may write anew before each map
LIVE = "*"  # a directory or a database. Nothing shows whether calls write to it, so a change during the run counts as theirs.
ABSENT = "", LIVE

_MAX_HASHED_BYTES = 256 << 10  # that takes less than a millisecond
_MAX_CACHED_VERSIONS = 4096
# A place in the code that has read more files does not keep their content for later calls.
_MAX_FILES_OF_A_PLACE = 10_000
# Up to this many common files are reported with each batch, since the caller may never get the first one.
_MAX_REPEATED = 100
_SQLITE_PAGE_BYTES = 512  # divides the size of every database
_EVENTS = frozenset(["open", "os.listdir", "os.scandir", "sqlite3.connect", "os.rename", "os.remove"])
_IMPORTERS = "importlib", "pkg_resources", "sheaf_imports"
_SYSTEM = "/dev", "/proc", "/sys", "/etc", "/usr", "/lib", "/run/user", "/System", "/Library"


def stamp(path: str | bytes) -> str:
    """Returns the size and the modification time."""
    try:
        info = os.stat(path)
    except OSError:
        return ""
    if stat.S_ISDIR(info.st_mode):
        return "directory"
    # An open SQLite database has its latest changes in another file. Readers leave an empty one.
    log = stamp(os.path.realpath(os.fsdecode(path)) + "-wal") if info.st_size and not info.st_size % _SQLITE_PAGE_BYTES else ""
    return f"{info.st_size} {info.st_mtime_ns}" + ("" if log.startswith("0 ") else log)


def version(path: str, live: bool) -> str:
    """It does not open a database: closing that would release the locks of this process."""
    try:
        if live and os.path.isdir(path):
            names = sorted(name for name in os.listdir(path) if not name.startswith((".", "__pycache__")))
            return LIVE + (hashlib.sha256(ascii(names).encode()).hexdigest()[:32] if names else "")
        if not live and stat.S_ISREG((info := os.stat(path)).st_mode) and info.st_size <= _MAX_HASHED_BYTES:
            with open(path, "rb", 0) as file:
                return CONTENT + hashlib.sha256(file.read()).hexdigest()[:32]
    except OSError:
        pass
    return LIVE * live + stamp(path)


def content_key(path: str, inputs: dict[str, str]) -> bytes:
    """Returns a digest of the local copy of a URL, and of its path within its input."""
    names = [f"{name}/{os.path.relpath(path, root)}" for name, root in sorted(inputs.items()) if (path + "/").startswith(root + "/")]
    digest = hashlib.sha256(os.fsencode(names[0] if names else path) + b"\0")
    with open(path, "rb") as file:
        for chunk in iter(lambda: file.read(1 << 20), b""):
            digest.update(chunk)
    return digest.digest()


class Watcher:
    """Sees what Python opens and lists in this process. Unless it has to `compare`, it looks only for what is absent.

    A call may use what an earlier one has read and kept. It then does not pass the place in the code that has read it. So the files
    of a place are common to all calls as soon as one succeeds without passing it. That includes those of imports and of __init__.
    """

    def __init__(self, scratch: str, in_place: bool, compare: bool) -> None:
        self.item = ""  # the file of the present call, which the caller compares anyway
        self._cwd, self._in_place, self._compare = os.path.join(os.getcwd(), ""), in_place, compare
        roots = scratch, sys.prefix, sys.base_prefix, *_SYSTEM
        self._ignored = [*(os.path.join(root, "") for root in roots), os.path.expanduser(os.path.join("~", "."))]
        self._version = functools.lru_cache(_MAX_CACHED_VERSIONS)(lambda path, live, *_: version(path, live))
        # Of the present call:
        self._read: dict[str, str] = {}  # the versions
        self._written: set[str] = set()
        self._passed: dict[object, set[str]] = {}  # the files of each place
        # Of all calls:
        self._places: dict[object, dict[str, str]] = {}
        self._common: set[tuple[str, str]] = set()
        self._unreported: set[tuple[str, str]] = set()
        self._ever_read: set[int] = set()  # hashes of paths

        def hook(event: str, args: tuple[Any, ...]) -> None:
            if event in _EVENTS:
                try:
                    self._note(event, args, sys._getframe(1))
                except (OSError, TypeError, ValueError):  # it is no path, or the call itself is about to fail
                    pass

        sys.addaudithook(hook)

    def _name(self, spelled: Any) -> str:
        """Returns the path for the caller, which is relative for a copy, or nothing if it is not the user's."""
        path = os.path.abspath(spelled := os.fsdecode(spelled))
        near = not os.path.isabs(spelled) or path.startswith(self._cwd if self._in_place else os.path.dirname(self._cwd[:-1]) + os.sep)
        if path == self.item or "site-packages" in path or "dist-packages" in path or any(
                path.startswith(root) and not (near and self._cwd.startswith(root)) for root in self._ignored):
            return ""
        return os.path.relpath(path, self._cwd) if near and not self._in_place else path

    def _note(self, event: str, args: tuple[Any, ...], caller: FrameType) -> None:
        module, spelled, live = str(caller.f_globals.get("__name__")), args[0] or ".", event != "open"
        if module == __name__ or module.startswith(_IMPORTERS) and (live or ".py" in os.path.basename(os.fsdecode(spelled))):
            return
        if event in ("os.rename", "os.remove") or event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR):
            self._written.update(map(self._name, args[:2 if event == "os.rename" else 1]))
            return
        if event == "sqlite3.connect" and (text := os.fsdecode(spelled)).startswith("file:"):
            spelled = text[len("file:"):].partition("?")[0].replace("///", "/")
        # The path of os.open may be relative to a descriptor, as in shutil.rmtree.
        if not (name := self._name(spelled)) or event == "open" and args[1] is None and not os.path.isfile(spelled):
            return
        if name not in self._read:
            try:
                info = os.stat(path := os.path.join(self._cwd, name))
            except OSError:
                self._read[name] = LIVE * live
            else:
                if live or self._compare:
                    self._read[name] = self._version(path, live, info.st_size, info.st_mtime_ns)
        if self._compare:
            place = []
            frame: FrameType | None = caller
            while frame:
                place.append((frame.f_code.co_name, frame.f_lineno))
                frame = frame.f_back
            self._passed.setdefault(tuple(place), set()).add(name)
            self._ever_read.add(hash(name))

    def begin_batch(self) -> None:
        if len(self._common) <= _MAX_REPEATED:
            self._unreported = set(self._common)

    def report(self, succeeded: bool) -> bytes:
        """Ends a call. The pickle has the pairs of path and version that it has read, common ones, and the paths that calls also write."""
        if not (self._read or self._written or self._places or self._unreported):
            return b""
        read, written, passed = self._read, self._written, self._passed
        self._read, self._written, self._passed = {}, set(), {}
        # What has appeared or vanished meanwhile is the work of a library or a child process. Threads may still add to the dictionaries.
        own = {name: old for name, old in read.copy().items() if name not in written
               and (old == LIVE or bool(old) == os.path.exists(os.path.join(self._cwd, name)))}
        for place, names in passed.copy().items():
            if len(kept := self._places.setdefault(place, {})) < _MAX_FILES_OF_A_PLACE:
                kept.update((name, own[name]) for name in names.copy() if name in own)
        for place in self._places.keys() - passed.keys() if succeeded else ():
            self._unreported |= (new := set(self._places.pop(place).items()) - self._common)
            self._common |= new
        common, self._unreported = self._unreported, set()
        outputs = [name for name in written.copy() if hash(name) in self._ever_read]
        return pickle.dumps((list(own.items()), list(common), outputs)) if own or common or outputs else b""
