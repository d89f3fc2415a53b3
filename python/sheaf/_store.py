"""The results that `resume` keeps, in a database that only the user can read. The binary's journal says which are still valid."""

import contextlib
import errno
import os
import re
import sqlite3
import sys
import tempfile
from collections.abc import Callable, Iterable

from . import _variables
from ._errors import SheafError
from ._worker import RETURNED, Record

_FORMAT = 0  # the user_version of a store
LOCK_SECONDS = 60

_TABLES = (
    "results (name, digest, payload, stdout, stderr)",  # every commit would rewrite an index of random names, so that is kept in memory
    "parts (name PRIMARY KEY, digest)",  # of the code
    "used (name PRIMARY KEY, digest)",  # by workers: the settings of packages, and environment variables
    "directory (path)",  # of the last run
    "mentions (name PRIMARY KEY)",  # the results that spell out a former one
)
HELD = b"held:"  # precedes the digest of an item whose call is due to run again
UNSET = b"none"  # the digest of what workers have used, if it has no value


def directory() -> str:
    """Returns the directory of all stores. The binary removes each together with its journal."""
    state = os.path.join(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"), "sheaf-python")
    os.makedirs(state, 0o700, exist_ok=True)
    if sys.platform != "win32" and ((info := os.stat(state)).st_uid != os.getuid() or info.st_mode & 0o022):
        raise SheafError(f"cannot resume: others can write to {state}, and its results would be unpickled\nremove it")
    _require_locks(state)
    return state


class Store:
    """The records of the calls that have succeeded under one key, for one function in one directory.

    It cannot keep several versions: their results may stand for the same output files, which hold what ran last.
    """

    def __init__(self, path: str) -> None:
        self._db = db = sqlite3.connect(path, timeout=LOCK_SECONDS, check_same_thread=False)
        if db.execute("PRAGMA user_version").fetchone()[0] > _FORMAT:
            db.close()
            raise SheafError(f"cannot resume: a newer release has written {path}\nuse that release, or remove the file to run all calls")
        with db:
            db.execute("PRAGMA synchronous = NORMAL")
            for table in _TABLES:
                db.execute("CREATE TABLE IF NOT EXISTS " + table)
        # By the name of each call of an earlier run: its row, and the digest of its item.
        self.rows: dict[bytes, tuple[int, bytes]] = {name: (row, digest) for name, row, digest in db.execute(
            "SELECT name, rowid, digest FROM results")}
        self.mentions: set[bytes] = {name for name, in db.execute("SELECT name FROM mentions")}

    def note_directory(self, present: str, origin: str) -> None:
        """Finds the results that spell out the former path of a working directory that has been renamed."""
        row = self._db.execute("SELECT path FROM directory").fetchone()
        former, path = row[0] if row else os.fsencode(origin), os.fsencode(present)
        if row and former == path:
            return
        if former != path:
            spells = _spelling_of(former)
            results = self._db.execute("SELECT name, payload, stdout FROM results")
            self.mentions |= {name for name, payload, stdout in results if spells(payload) or spells(stdout)}
        with self._db:
            self._db.executemany("REPLACE INTO mentions VALUES (?)", zip(self.mentions))
            self._db.execute("DELETE FROM directory")
            self._db.execute("INSERT INTO directory VALUES (?)", (path,))

    def forget_mentions(self, names: Iterable[bytes]) -> None:
        forgotten = self.mentions.intersection(names)
        with self._db:
            self._db.executemany("DELETE FROM mentions WHERE name = ?", zip(forgotten))
        self.mentions -= forgotten

    def changes(self, parts: dict[str, bytes], usable: dict[str, bytes]) -> list[str]:
        """Returns the names of the parts of the code that have changed, and of what workers have used that has."""
        old = {os.fsdecode(name): digest for name, digest in self._db.execute("SELECT * FROM parts")}
        changed = {name for name, _ in old.items() ^ parts.items()} if old else set()
        used = {os.fsdecode(name): digest for name, digest in self._db.execute("SELECT * FROM used")}
        changed |= {name for name, digest in used.items() if usable.get(name, UNSET) != digest}
        return sorted(name for name in changed if not (name.startswith("$") and _variables.is_tuning(name[1:])))

    def replace_code(self, parts: dict[str, bytes], forget_used: bool) -> None:
        with self._db:
            self._db.execute("DELETE FROM parts")
            self._db.executemany("INSERT INTO parts VALUES (?, ?)", ((os.fsencode(name), digest) for name, digest in parts.items()))
            if forget_used:
                self._db.execute("DELETE FROM used")

    def accept_used(self, usable: dict[str, bytes]) -> None:
        """Gives all that workers have used its present digest."""
        with self._db:
            names = self._db.execute("SELECT name FROM used").fetchall()
            self._db.executemany("REPLACE INTO used VALUES (?, ?)", ((name, usable.get(os.fsdecode(name), UNSET)) for name, in names))

    def set_digests(self, digests: Iterable[tuple[bytes, bytes]]) -> None:
        """Replaces the digests of some names."""
        changed = {name: (self.rows[name][0], digest) for name, digest in digests}
        with self._db:
            self._db.executemany("UPDATE results SET digest = ?2 WHERE rowid = ?1", changed.values())
        self.rows |= changed

    def remove(self, names: Iterable[bytes]) -> None:
        rows = [self.rows.pop(name)[:1] for name in names if name in self.rows]
        with self._db:
            self._db.executemany("DELETE FROM results WHERE rowid = ?", rows)

    def get(self, name: bytes) -> Record:
        row = self._db.execute("SELECT payload, stdout, stderr FROM results WHERE rowid = ?", self.rows[name][:1]).fetchone()
        return Record(RETURNED, *row)

    def put(self, results: Iterable[tuple[bytes, bytes, Record]], used: Iterable[tuple[str, bytes]]) -> dict[bytes, tuple[int, bytes]]:
        """Keeps records with their names and digests, and then what workers have used. It returns entries for `rows`."""
        rows = {}
        with self._db:
            for name, digest, record in results:
                if name in self.mentions:
                    self._db.execute("DELETE FROM mentions WHERE name = ?", (name,))
                if name in self.rows:  # it was held
                    self._db.execute("DELETE FROM results WHERE rowid = ?", self.rows.pop(name)[:1])
                with contextlib.suppress(sqlite3.DataError, OverflowError):  # beyond 1 GB; it runs again
                    cursor = self._db.execute("INSERT INTO results VALUES (?, ?, ?, ?, ?)", (name, digest, *record[1:4]))
                    rows[name] = cursor.lastrowid or 0, digest
            self._db.executemany("INSERT OR IGNORE INTO used VALUES (?, ?)", ((os.fsencode(name), digest) for name, digest in used))
        return rows

    def close(self) -> None:
        self._db.close()


def _spelling_of(directory: bytes) -> Callable[[bytes], bool]:
    """Returns a test for data that has a directory. A pickle may hold a Path in parts, and any byte may follow a string in it."""
    whole = re.compile(re.escape(directory) + rb"(?![\w.-]{2}[\w./-])")
    parts = directory.split(os.fsencode(os.sep))
    return lambda data: bool(whole.search(data)) or b"pathlib" in data and all(part in data for part in parts)


def _require_locks(directory: str) -> None:
    """Without locks, SQLite would report a disk I/O error, or wait until its timeout."""
    if sys.platform == "win32":
        return
    import fcntl
    with tempfile.TemporaryFile(dir=directory) as probe:  # closing a database would release the locks of this process
        try:
            fcntl.lockf(probe, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            if error.errno in (errno.ENOSYS, errno.ENOLCK, errno.EOPNOTSUPP):
                raise SheafError(f"cannot resume: the file system of {directory} has no locks: {error.strerror}\n"
                                 "set XDG_STATE_HOME to a directory on another file system") from None
