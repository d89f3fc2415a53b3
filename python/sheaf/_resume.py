"""The results that `resume` keeps, in a database that only the user can read."""

import contextlib
import functools
import hashlib
import inspect
import os
import sqlite3
import sys
import time
from collections.abc import Iterable

from ._errors import SheafError
from ._scratch import is_installed
from ._worker import Record

# Like the state of `agent run`.
_MAX_UNUSED_SECONDS = 30 * 24 * 3600
_LOCK_SECONDS = 60


def _unwrap(function: object) -> object:
    while isinstance(function, functools.partial):
        function = function.func
    return function if inspect.isroutine(function) or isinstance(function, type) else type(function)


def source_files(function: object) -> list[str]:
    """Returns the user's script and the module of the function. The binary finds the other source files from these."""
    modules = sys.modules["__main__"], sys.modules.get(getattr(_unwrap(function), "__module__", ""))
    return [path for module in modules if (path := getattr(module, "__file__", None)) and not is_installed(path)]


def identify(function: object) -> list[str]:
    """Returns what tells a function from others with the same key. A notebook has no source file, but it has this."""
    function = _unwrap(function)
    parts = [str(getattr(function, name, "")) for name in ("__module__", "__qualname__")]
    for member in vars(function).values() if isinstance(function, type) else [function]:
        if inspect.isfunction(member):
            parts.append(member.__code__.co_code.hex())
            with contextlib.suppress(OSError):
                parts.append(inspect.getsource(member))
    return parts


def digest(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()[:16]


class Store:
    """The records of the items that have succeeded under one key, for one function in one directory. Other code empties it."""

    def __init__(self, identity: list[str], code: bytes) -> None:
        state = os.path.join(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"), "sheaf-python")
        os.makedirs(state, 0o700, exist_ok=True)
        if sys.platform != "win32" and ((info := os.stat(state)).st_uid != os.getuid() or info.st_mode & 0o022):
            raise SheafError(f"cannot resume: others can write to {state}, and its results would be unpickled\nremove it")
        path = os.path.join(state, digest(ascii([os.getcwd(), sys.version_info[:2], identity]).encode()).hex())
        for entry in os.scandir(state):
            with contextlib.suppress(OSError):
                if time.time() - entry.stat().st_mtime > _MAX_UNUSED_SECONDS:
                    os.remove(entry)
        self._code = code
        self._db = sqlite3.connect(path, timeout=_LOCK_SECONDS, check_same_thread=False)
        with self._db:
            self._db.execute("PRAGMA synchronous = NORMAL")
            self._db.execute("CREATE TABLE IF NOT EXISTS results (key PRIMARY KEY, code, payload, stdout, stderr)")
            self.outdated = self._db.execute("DELETE FROM results WHERE code != ?", (code,)).rowcount
        os.utime(path)

    def keys(self) -> set[bytes]:
        return {key for key, in self._db.execute("SELECT key FROM results WHERE code = ?", (self._code,))}

    def get(self, key: bytes) -> Record:
        row = self._db.execute("SELECT payload, stdout, stderr FROM results WHERE key = ? AND code = ?", (key, self._code)).fetchone()
        if row is None:
            raise SheafError("cannot resume: a program with other code has replaced the results of this key meanwhile")
        return Record(0, *row)

    def put(self, records: Iterable[tuple[bytes, Record]]) -> None:
        with self._db:
            for key, record in records:
                with contextlib.suppress(sqlite3.DataError, OverflowError):  # beyond 1 GB; it runs again
                    self._db.execute("REPLACE INTO results VALUES (?, ?, ?, ?, ?)", (key, self._code, *record[1:4]))

    def close(self) -> None:
        self._db.close()
