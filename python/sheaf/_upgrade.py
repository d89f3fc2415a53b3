"""Reads the results that `resume` has kept in release 0.3.0, which has no traces, and the files that it has recorded for them."""

import functools
import os
import sqlite3
from collections import Counter
from collections.abc import Iterable

from . import _variables
from ._digests import DIGEST_BYTES, digest, stamp, stamps
from ._earlier_versions import file_hash, version
from ._session import Session
from ._store import LOCK_SECONDS, UNSET
from ._worker import RETURNED, Record

# Without a key, all items depend on a path. Without a version, calls change it.
_READS = "SELECT rowid, key, path, version FROM reads WHERE version NOT NULL"
_WRITTEN = "SELECT path FROM writes UNION SELECT path FROM reads WHERE version IS NULL"
_OUTPUTS = "SELECT key, path, stamp FROM files UNION ALL SELECT key, path, stamp FROM writes WHERE stamp NOT NULL"
ALL_CALLS = -1  # in the place of the index of a call


class EarlierStore:
    """Its results move to the present store. Their files stay here, and are compared at each run until their calls run again."""

    def __init__(self, path: str) -> None:
        self._db = db = sqlite3.connect(path, timeout=LOCK_SECONDS)
        self.edited = {key for key, in db.execute("SELECT key FROM edited")}  # other code would edit their files a second time
        self.outdated: set[bytes] = set()  # those of them that find_valid has found out of date
        self._repeats: Counter[bytes] = Counter()
        self._changed: dict[bytes | None, list[tuple[int, bytes, str]]] = {}  # by key: rows of `reads`, with their present versions
        self._gone: dict[bytes, list[bytes]] = {}  # the outputs that are missing or changed
        written = {path for path, in db.execute(_WRITTEN)}
        directories = set(map(os.path.dirname, written))
        present = functools.cache(version)
        for row, key, name, old in db.execute(_READS):
            is_changed_by_calls = name in written or name in directories
            if not is_changed_by_calls and (now := present(name, old)) != old:
                self._changed.setdefault(key, []).append((row, name, now))
        for key, name, old in db.execute(_OUTPUTS):
            if stamp(name) != old if old else not os.path.exists(name):
                self._gone.setdefault(key, []).append(name)
        self._sources = [(name, content) for name, old in db.execute("SELECT * FROM imported")  # missing ones were most likely generated
                         if os.path.isabs(name) and os.path.isfile(name) and (content := file_hash(name)) != old]

    def find_valid(self, session: Session, parts: dict[str, bytes], usable: dict[str, bytes]) -> dict[bytes, int]:
        """Returns the rows of the remaining results that 0.3.0 would resume, by their keys."""
        rows = self._db.execute("SELECT key, rowid FROM results WHERE length(code) > 0").fetchall()
        is_current = bool(rows) and not self._changed_for_all() and self._has_parts(session, parts) and self._has_settings(usable)
        self.outdated = {key for key in self.edited if not is_current or key in self._changed}
        return {key: row for key, row in rows
                if key not in self._gone and (is_current and key not in self._changed or key in self.edited)}

    def _changed_for_all(self) -> list[bytes]:
        return [name for _, name, _ in self._changed.get(None, [])] + [name for name, _ in self._sources]

    def find_changes(self, keys: dict[int, bytes]) -> dict[int, list[bytes]]:
        """Returns the files that have changed, by the indices of the calls with some keys."""
        changes = {index: [name for _, name, _ in self._changed.get(key, [])] + self._gone.get(key, [])
                   for index, key in keys.items() if key in self._changed or key in self._gone}
        return changes | {ALL_CALLS: self._changed_for_all()}

    def note_comparison(self, keys: dict[int, bytes], pending: Iterable[int]) -> None:
        """Forgets the changes that the journal has now seen, and the files of the calls that run again."""
        listed, repeated = {None, *keys.values()}, {keys[index] for index in pending}
        with self._db as db:
            db.create_function("is_repeated", 1, repeated.__contains__)
            for table in "results", "reads", "files":
                db.execute(f"DELETE FROM {table} WHERE is_repeated(key)")
            db.execute("UPDATE writes SET stamp = NULL WHERE is_repeated(key)")
            db.executemany("UPDATE reads SET version = ? WHERE rowid = ?",
                           [(now, row) for key, rows in self._changed.items() if key in listed for row, _, now in rows])
            accepted = {(key, name) for key, names in self._gone.items() if key in listed for name in names}
            db.create_function("is_accepted", 2, lambda *row: row in accepted)
            for table in "files", "writes":  # from now on they only have to exist
                db.execute(f"UPDATE {table} SET stamp = '' WHERE stamp NOT NULL AND is_accepted(key, path)")
            db.executemany("UPDATE imported SET content = ?2 WHERE path = ?1", self._sources)
            if self._changed_for_all():
                db.execute("DELETE FROM results WHERE key NOT IN (SELECT key FROM edited)")

    def _has_parts(self, session: Session, parts: dict[str, bytes]) -> bool:
        """Besides those of today, its parts were source files and the paths of with_."""
        old = {os.fsdecode(name): value for name, value in self._db.execute("SELECT * FROM parts")}
        old = {name: value for name, value in old.items() if not (name.startswith("$") and _variables.is_credential(name[1:]))}
        files = session.ask(code=[name for name in old if name not in parts and os.path.exists(name)]).get("files", {})
        now = {name: b"%d" % content for name, content in files.items() if name in old} | parts
        return now == old

    def _has_settings(self, usable: dict[str, bytes]) -> bool:
        for name, old in ((os.fsdecode(name), old) for name, old in self._db.execute("SELECT * FROM imported")):
            is_compared = not os.path.isabs(name) and name != "os.environ" and not _variables.is_credential(name[1:])
            if is_compared and usable.get(name, UNSET) != old:
                return False
        return True

    def key(self, item_digest: bytes, files: list[str]) -> bytes:
        """Returns the key of the next item."""
        key = item_digest[:DIGEST_BYTES] + (digest(b"".join(map(stamps, files))) if files else b"")
        self._repeats[key] += 1
        return key if self._repeats[key] == 1 else key + b"%d" % self._repeats[key]

    def get(self, row: int) -> Record:
        return Record(RETURNED, *self._db.execute("SELECT payload, stdout, stderr FROM results WHERE rowid = ?", [row]).fetchone())

    def remove(self, rows: Iterable[int]) -> None:
        """Removes results. They must not come back after the journal has found them out of date."""
        with self._db:
            self._db.executemany("DELETE FROM results WHERE rowid = ?", ([row] for row in rows))

    def close(self) -> None:
        self._db.close()
