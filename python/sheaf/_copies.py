"""What a worker does where it works on copies. It has a copy of this module, which therefore needs only the standard library."""

from __future__ import annotations

import contextlib
import gc
import io
import logging
import os
import stat
import sys
from typing import Any

LOG_HINT = "a log file that stays open cannot come back from other machines"


def project_roots(*directories: str) -> list[tuple[str, str]]:
    """Returns the working directories of both sides and their parents, each with its relative path, the longest first."""
    roots = [(os.path.normpath(os.path.join(cwd, up)), up) for cwd in directories for up in (".", "..", "../..")]
    return sorted(roots, key=lambda root: -len(root[0]))


def _is_importing() -> bool:
    frame: Any = sys._getframe()
    while frame and not frame.f_code.co_filename.startswith("<frozen importlib"):
        frame = frame.f_back
    return frame is not None


class Workspace:
    """Keeps files from being open for writing at a reply, which would fail the task."""

    def __init__(self) -> None:
        self._cwd = os.getcwd()
        parent = os.path.dirname(self._cwd).rstrip(os.sep)
        self._root = (parent or self._cwd) + os.sep
        self._kept: set[tuple[str, str]] = set()  # what the last collection has left open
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

    def close_garbage(self) -> None:
        """Closes the files that only the garbage collector would, such as that of `with sqlite3.connect(...)`."""
        if self._open_files() - self._kept:
            # The collector may close a file before its buffer is flushed. Released afterwards, the layers close from the outside in.
            layers = [held for held in gc.get_objects() if issubclass(type(held), io.IOBase.__mro__[1])]
            gc.collect()
            layers.clear()
            self._kept = self._open_files()
