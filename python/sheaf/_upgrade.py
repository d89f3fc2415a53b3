"""Reads the results that `resume` has kept in release 0.3.0, which has no traces."""

import hashlib
import os
import sqlite3
from collections import Counter
from collections.abc import Iterable

from . import _variables
from ._digests import DIGEST_BYTES, digest, stamp, stamps
from ._session import Session
from ._store import LOCK_SECONDS, UNSET
from ._worker import RETURNED, Record

# The items with a file that their calls have read and that no call changes. Without a key, all items depend on it.
_READS = """SELECT key, path, version FROM reads WHERE version GLOB '[#0-9]*'
    AND path NOT IN (SELECT path FROM writes UNION SELECT path FROM reads WHERE version IS NULL)"""
_OUTPUTS = "SELECT key, path, stamp FROM files UNION ALL SELECT key, path, stamp FROM writes WHERE stamp NOT NULL"


class EarlierStore:
    """`valid` has the rows of the results that 0.3.0 would resume, by their keys."""

    def __init__(self, path: str, session: Session, parts: dict[str, bytes], usable: dict[str, bytes]) -> None:
        self._db = db = sqlite3.connect(path, timeout=LOCK_SECONDS)
        self.edited = {key for key, in db.execute("SELECT key FROM edited")}  # other code would edit their files a second time
        stale = {key for key, path, old in db.execute(_READS) if _has_changed(path, old)}
        is_current = None not in stale and self._has_parts(session, parts) and self._has_imports(usable)
        gone = {key for key, path, old in db.execute(_OUTPUTS) if _has_changed(path, old)}
        self.valid: dict[bytes, int] = {}
        for key, row in db.execute("SELECT key, rowid FROM results WHERE length(code) > 0"):
            is_up_to_date = is_current and key not in stale
            if key not in gone and (is_up_to_date or key in self.edited):
                self.valid[key] = row
        self._repeats: Counter[bytes] = Counter()

    def _has_parts(self, session: Session, parts: dict[str, bytes]) -> bool:
        """Besides those of today, its parts were source files and the paths of with_."""
        old = {os.fsdecode(name): value for name, value in self._db.execute("SELECT * FROM parts")}
        old = {name: value for name, value in old.items() if not (name.startswith("$") and _variables.is_credential(name[1:]))}
        files = session.ask(code=[name for name in old if name not in parts and os.path.exists(name)]).get("files", {})
        now = {name: b"%d" % content for name, content in files.items() if name in old} | parts
        return now == old

    def _has_imports(self, usable: dict[str, bytes]) -> bool:
        for name, old in ((os.fsdecode(name), old) for name, old in self._db.execute("SELECT * FROM imported")):
            if os.path.isabs(name):
                if os.path.isfile(name) and _hash(name) != old:  # those that are gone were most likely generated
                    return False
            elif name != "os.environ" and not _variables.is_credential(name[1:]) and usable.get(name, UNSET) != old:
                return False
        return True

    def key(self, item_digest: bytes, files: list[str]) -> bytes:
        """Returns the key of the next item."""
        key = item_digest[:DIGEST_BYTES] + (digest(b"".join(map(stamps, files))) if files else b"")
        self._repeats[key] += 1
        return key if self._repeats[key] == 1 else key + b"%d" % self._repeats[key]

    def get(self, key: bytes) -> Record:
        row = self._db.execute("SELECT payload, stdout, stderr FROM results WHERE rowid = ?", [self.valid[key]]).fetchone()
        return Record(RETURNED, *row)

    def close(self, taken: Iterable[bytes]) -> None:
        """Removes the results of some keys. They must not come back after the journal has found them out of date."""
        with self._db:
            self._db.executemany("DELETE FROM results WHERE rowid = ?", ([self.valid[key]] for key in taken if key in self.valid))
        self._db.close()


def _hash(path: str | bytes) -> bytes:
    with open(path, "rb") as file:
        return hashlib.sha256(file.read()).digest()


def _has_changed(path: bytes, old: str) -> bool:
    """The old state is # and a digest of the content, a stamp, or nothing if the path only has to exist."""
    if old.startswith("#"):
        return not os.path.isfile(path) or _hash(path).hex()[:32] != old[1:]
    return stamp(path) != old if old else not os.path.exists(path)
