"""What a worker does where it works on copies. It has a copy of this module, which therefore needs only the standard library."""

from __future__ import annotations

import contextlib
import gc
import io
import logging
import os
import stat
import sys
import weakref
from typing import Any

LOG_HINT = "a log file that stays open cannot come back from other machines"
# The files of a worker's start that are checked after each call. A class that unpacks an archive would slow all calls down.
_MAX_START_FILES = 64


def project_roots(*directories: str) -> list[tuple[str, str]]:
    """Returns the working directories of both sides and their parents, each with its relative path, the longest first."""
    roots = [(os.path.normpath(os.path.join(cwd, up)), up) for cwd in directories for up in (".", "..", "../..")]
    return sorted(roots, key=lambda root: -len(root[0]))


def _is_importing() -> bool:
    frame: Any = sys._getframe()
    while frame and not frame.f_code.co_filename.startswith("<frozen importlib"):
        frame = frame.f_back
    return frame is not None


def _stamp(path: str) -> tuple[int, int] | None:
    try:
        info = os.stat(path)
    except (OSError, ValueError):
        return None
    return (info.st_size, info.st_mtime_ns) if stat.S_ISREG(info.st_mode) else None


def _io_layers() -> list[Any]:
    return [held for held in gc.get_objects() if issubclass(type(held), io.IOBase.__mro__[1])]


class Workspace:
    """Keeps files from being open for writing at a reply, which would fail the task, and finds writes that would be lost."""

    def __init__(self) -> None:
        self._cwd = os.getcwd()
        parent = os.path.dirname(self._cwd).rstrip(os.sep)
        self._root = (parent or self._cwd) + os.sep
        self._kept: set[tuple[str, str]] = set()  # what the last collection has left open
        self._opened: dict[str, object] | None = {}  # the stamps of files before the start opened them; None after the start
        self._start_files: dict[str, object] = {}  # the stamps of those that it has written or left open
        self._writers: dict[str, list[Any]] = {}  # their file objects, which may hold back what calls write
        self._divert_logs()

    def _divert_logs(self) -> None:
        """Sends the records of the handlers that imports create to stderr. A call may well close its own, so those stay."""
        create = logging.FileHandler.__init__

        def __init__(handler: Any, filename: Any, mode: str = "a", encoding: Any = None, delay: bool = False, errors: Any = None) -> None:
            path = os.path.abspath(os.fsdecode(filename))
            diverted = path.startswith(self._root) and _is_importing()
            create(handler, filename, mode, encoding, delay or diverted, errors)
            if diverted:
                stderr: Any = logging.StreamHandler()
                stderr.format = handler.format
                handler.emit, handler.doRollover = stderr.emit, lambda: None
                sys.stderr.write(f"warning: the workers' records for {os.path.relpath(path, self._cwd)!r} go to stderr\n{LOG_HINT}\n")

        setattr(logging.FileHandler, "__init__", __init__)

    def _open_files(self) -> set[tuple[str, str]]:
        """Returns the descriptors that are open for writing, with their paths."""
        found = set()
        with contextlib.suppress(OSError):  # only Linux shows them
            for fd in os.listdir("/proc/self/fd"):
                with contextlib.suppress(OSError):
                    link = "/proc/self/fd/" + fd
                    path = os.readlink(link)
                    is_writable = os.lstat(link).st_mode & stat.S_IWUSR
                    if int(fd) > 2 and is_writable and path.startswith(self._root):
                        found.add((fd, path))
        return found

    def note_opens(self) -> None:
        """Notes the files that the rest of the start opens, since it may close them again. A hook cannot be removed, and takes time."""
        def hook(event: str, args: tuple[Any, ...]) -> None:
            if self._opened is not None and event in ("open", "sqlite3.connect") and isinstance(args[0], (str, bytes, os.PathLike)):
                path = os.path.abspath(os.fsdecode(args[0]))
                if path.startswith(self._root):
                    self._opened.setdefault(path, _stamp(path))

        sys.addaudithook(hook)

    def end_start(self) -> None:
        """Notes the files that the start has written or left open. The agent never returns them, whatever calls add."""
        opened, self._opened = self._opened or {}, None
        descriptors = {int(fd): path for fd, path in self._open_files() if self._may_be_result(path)}
        for layer in _io_layers() if descriptors else ():
            with contextlib.suppress(Exception):  # it is closed, or has no file
                self._writers.setdefault(descriptors[layer.fileno()], []).append(weakref.ref(layer))
        written = [path for path, stamp in opened.items() if _stamp(path) != stamp and self._may_be_result(path)]
        self._start_files = {path: self._flush(path) for path in [*descriptors.values(), *written][:_MAX_START_FILES]}

    def _may_be_result(self, path: str) -> bool:
        """Rules out caches, temporary files, and the shared memory of SQLite, to which its readers write too."""
        *directories, name = os.path.relpath(path, self._cwd).split(os.sep)
        temporary = os.path.join(os.environ.get("TMPDIR") or "/tmp", "")
        is_temporary = path.startswith(temporary) and not (self._cwd + os.sep).startswith(temporary)
        is_cache = any(directory.startswith((".", "__pycache__")) for directory in directories if directory != os.pardir)
        return _stamp(path) is not None and not (is_temporary or is_cache or name.endswith("-shm"))

    def _flush(self, path: str) -> object:
        """Returns the stamp of a file, with all that has been written to it."""
        for writer in self._writers.get(path, ()):
            with contextlib.suppress(Exception):  # it is closed
                writer().flush()
        return _stamp(path)

    def check_start_files(self) -> None:
        """Raises if a call has written to a file of the start."""
        for path, before in self._start_files.items():
            if self._flush(path) not in (before, None):
                raise RuntimeError(f"what calls write to {os.path.relpath(path, self._cwd)!r} cannot come back from other machines, "
                                   "because the worker opened that file at its start\n"
                                   "return the values, or open another file in each call; for scratch files, use tempfile")

    def close_garbage(self) -> None:
        """Closes the files that only the garbage collector would, such as that of `with sqlite3.connect(...)`."""
        if self._open_files() - self._kept:
            # The collector may close a file before its buffer is flushed. Released afterwards, the layers close from the outside in.
            layers = _io_layers()
            gc.collect()
            layers.clear()
            self._kept = self._open_files()
