"""The results that `resume` keeps, in a database that only the user can read."""

import contextlib
import errno
import functools
import os
import pickle
import sqlite3
import sys
import tempfile
import time
from collections.abc import Callable, Container, Iterable
from typing import Any

from ._errors import SheafError
from ._imports import content
from ._reads import APPENDED, CHECKS, CONTENT, LINK, LIVE, SQLITE_PAGE_BYTES, TREE, is_derived, kind_of, listing, stamp, version
from ._resume import digest, named_files, tree
from ._worker import Record

# Like the state of `agent run`.
_MAX_UNUSED_SECONDS = 30 * 24 * 3600
_LOCK_SECONDS = 60
# Larger results are not searched for the names of files.
_MAX_SEARCHED_BYTES = 64 << 10
# The entries of a directory of the function that are compared.
_MAX_WALKED_ENTRIES = 10_000
# Comparing more names of changed files with those of files that were read would take too long. Then all give a warning.
_MAX_NAME_PAIRS = 100_000
_NO_SETTINGS = b"none"
# Of the earlier part of a shared file, this much is compared at each end.
_MARKED_BYTES = 4096
_LOST = "lost"  # the mark of a shared file that has changed between runs. No later run brings back what it had.
# The items with the files that they append to or that others write too, and with the databases that have changed during a run.
_SHARERS = f"""SELECT key, path FROM writes WHERE stamp IS NULL OR stamp = '' UNION
    SELECT key, path FROM reads WHERE version LIKE '{LIVE}%' AND path IN (SELECT path FROM reads WHERE version IS NULL)"""

_TABLES = (
    "results (key, code, payload, stdout, stderr)",  # an index of random keys would be rewritten by every commit, so it is kept in memory
    "edited (key, code)",  # other code would edit these files a second time
    "imported (path PRIMARY KEY, content)",  # by workers: source files, packages with their settings, and environment variables
    "files (key, path, stamp)",  # those that results name, and without a stamp, those that items name
    "reads (key, path, version)",  # without a key, all items depend on it; without a version, that item or some call changes it
    "writes (key, path, stamp, run)",  # without a stamp, others write it too; with an empty one, it only has to exist
    "final (path, kind, state, PRIMARY KEY (path, kind))",  # how calls have left what they both observe and change; see _state
    "shared (path PRIMARY KEY, mark)",  # see _mark. One of _SHARERS that has no row only has to exist, unless it is a database.
    "parts (name PRIMARY KEY, digest)",  # of the code, to tell what has changed
    "named (path PRIMARY KEY, stamp)",  # by the function; without a stamp, calls write it or are seen to read it
)

# The key, unless the record is not to be kept; the files of its item; and whether the item is a file that its call has edited.
Outcome = tuple[bytes | None, Record, list[str], bool]
_Pairs = list[tuple[str, str]]
_Rows = list[tuple[bytes, str]]


class Store:
    """The records of the items that have succeeded under one key, for one function in one directory. Other code empties it.

    It cannot keep several versions: their results may stand for the same output files, which hold what ran last.
    """

    def __init__(self, identity: object, code: bytes, parts: dict[str, bytes], settings: dict[str, bytes], in_place: bool,
                 same_machine: bool, loads: Callable[[bytes], Any]) -> None:
        state = os.path.join(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"), "sheaf-python")
        os.makedirs(state, 0o700, exist_ok=True)
        if sys.platform != "win32" and ((info := os.stat(state)).st_uid != os.getuid() or info.st_mode & 0o022):
            raise SheafError(f"cannot resume: others can write to {state}, and its results would be unpickled\nremove it")
        _require_locks(state)
        self._code, self._settings, self._cwd = code, settings, os.getcwd()
        self._in_place, self._same_machine, self._loads = in_place, same_machine, loads
        path = os.path.join(state, digest(ascii([self._cwd, sys.version_info[:2], identity]).encode()).hex())
        for entry in os.scandir(state):
            with contextlib.suppress(OSError):
                if time.time() - entry.stat().st_mtime > _MAX_UNUSED_SECONDS:
                    os.remove(entry)
        self._directories: set[str] = set()
        self._named: dict[str, dict[str, str]] = {}  # the files of each path that the function names, with their stamps at the start
        self._unseen: set[str] = set()  # those files
        self._of_items: Iterable[str] = ()
        self._borrowed: set[str] = set()  # the files of items that the code spells out, or that the calls of other items have read
        self._live: dict[tuple[str, str], str] = {}  # by path and kind, the first version in this run of directories and databases
        self._common: set[tuple[str, str | None]] = set()  # the rows of `reads` without a key that this run has committed
        self._local_version = functools.lru_cache(_MAX_WALKED_ENTRIES)(version)
        self._run = time.time_ns()
        self._appended: set[str] = set()  # in this run
        self._first = True  # nothing has been put yet
        self._db = db = sqlite3.connect(path, timeout=_LOCK_SECONDS, check_same_thread=False)
        with db:
            db.execute("PRAGMA synchronous = NORMAL")
            db.execute("BEGIN IMMEDIATE")
            for table in _TABLES:
                db.execute("CREATE TABLE IF NOT EXISTS " + table)
            # Source files that are gone were most likely generated.
            used = {os.fsdecode(name): old for name, old in db.execute("SELECT * FROM imported")}
            if causes := [name for name, old in used.items() if self._imported(name) not in (old, b"")]:
                self._invalidate("1")
            self.causes = self._shown(causes + self._replace_parts(parts))
            self.outdated, = db.execute("SELECT count(*) FROM results WHERE code != ? AND key NOT IN (SELECT key FROM edited)",
                                        (code,)).fetchone()
            self.changed = self._compare_reads()
            self.reruns, = db.execute("SELECT count(*) FROM results WHERE code != ? AND key NOT IN (SELECT key FROM edited)",
                                      (code,)).fetchone()
            if not db.execute("SELECT 1 FROM results WHERE code = ?", (code,)).fetchone():
                db.execute("DELETE FROM imported")
                db.execute("DELETE FROM reads")
            db.execute("UPDATE results SET code = ?1 WHERE code != ?1 AND key IN (SELECT key FROM edited)", (code,))
            self.kept = {key for key, in db.execute("SELECT key FROM edited WHERE code != ?", (code,))}
            db.execute("DELETE FROM results WHERE code != ?", (code,))
            db.execute("UPDATE writes SET stamp = NULL WHERE path IN (SELECT path FROM writes GROUP BY path, run HAVING count(*) > 1)")
            outputs = db.execute("SELECT key, path, stamp FROM files UNION ALL SELECT key, path, stamp FROM writes WHERE stamp NOT NULL")
            self.gone = {key for key, name, old in outputs if _differs(name, old)}
            db.create_function("gone", 1, self.gone.__contains__)
            if self.gone:
                db.execute("DELETE FROM results WHERE gone(key)")
            for table in "files", "edited", "reads", "writes":
                db.execute(f"DELETE FROM {table} WHERE key NOT IN (SELECT key FROM results)")
            db.execute(f"DELETE FROM shared WHERE path NOT IN (SELECT path FROM ({_SHARERS}))")
            marks = db.execute(f"SELECT DISTINCT path, mark FROM ({_SHARERS}) LEFT JOIN shared USING (path)").fetchall()
            self._databases = {name for name, old in db.execute(f"SELECT DISTINCT path, version FROM reads WHERE version LIKE '{LIVE}%'")
                               if " " in old or os.path.isfile(name)}
            db.executemany("REPLACE INTO shared VALUES (?, ?)", [
                (name, _LOST) for name, mark in marks if mark is None and name in self._databases or not _has_kept(name, mark)])
        os.utime(path)
        self.rows: dict[bytes, int] = dict(db.execute("SELECT key, rowid FROM results WHERE code = ?", (code,)))  # of earlier runs

    def _imported(self, name: str) -> bytes:
        return content(name) if os.path.isabs(name) else self._settings.get(name, _NO_SETTINGS)

    def _replace_parts(self, parts: dict[str, bytes]) -> list[str]:
        """Returns the names of those that have changed."""
        new = {os.fsencode(name): part for name, part in parts.items()}
        if changed := {name for name, _ in new.items() ^ set(self._db.execute("SELECT * FROM parts"))}:
            self._db.execute("DELETE FROM parts")
            self._db.executemany("INSERT INTO parts VALUES (?, ?)", new.items())
        return [os.fsdecode(name) for name in changed if name]

    def _invalidate(self, condition: str) -> None:
        for table in "results", "edited":
            self._db.execute(f"UPDATE {table} SET code = x'' WHERE {condition}")

    def _compare_reads(self) -> list[str]:
        """Invalidates the results that depend on files that have changed, and returns those."""
        steady, moving = self._observations()
        changed = {(path, old) for path, old in steady if version(os.fsdecode(path), kind_of(old)) != old}
        self.restored = any(old.lstrip(LIVE).split()[:2] == stamp(path).split()[:2] for path, old in changed if " " in old
                            and kind_of(old) not in CHECKS)  # only the inode is new
        final = {(path, kind): state for path, kind, state in self._db.execute("SELECT * FROM final")}
        written, made = dict(self._db.execute("SELECT path, stamp FROM writes WHERE stamp != ''")), self._made()

        @functools.cache
        def differs(path: bytes, kind: str) -> bool:
            if (old := final.get((path, kind))) is None:  # the run was killed, or it is a database
                return kind != LIVE and path in written and stamp(path) != written[path]
            if (now := _state(path, kind)) is None or kind != LIVE:
                return bool(now != old)
            return any(name and os.path.join(path, name) not in made for name in set(now.split(b"/")) ^ set(old.split(b"/")))

        changed.update((path, old) for path, old in moving if differs(path, kind_of(old)))
        # The rest stays in case this run is killed. Contents do not: unfinished calls may change them.
        valid = {(path, kind) for path, old in moving if (kind := kind_of(old)) in (LINK, LIVE) and not differs(path, kind)}
        self._db.executemany("DELETE FROM final WHERE path = ? AND kind = ?", final.keys() - valid)
        if changed:
            self._db.create_function("changed", 2, lambda *row: row in changed)
            stale = "FROM reads WHERE changed(path, version)"
            self._invalidate(f"EXISTS (SELECT 1 {stale} AND reads.key IS NULL) OR key IN (SELECT key {stale})")
            self._db.execute("DELETE " + stale)
        return self._shown(os.fsdecode(path) for path, _ in changed)

    def _made(self) -> set[bytes]:
        """Returns the paths that finished calls have written, created or removed."""
        rows = self._db.execute("SELECT path FROM reads WHERE version IS NULL AND key NOT NULL UNION SELECT path FROM writes")
        return {path for path, in rows}

    def _observations(self) -> tuple[_Rows, _Rows]:
        """Returns the paths and versions of what calls do not change, and of what they do. The latter counts as the run has left it."""
        made = self._made()
        parents = {os.path.dirname(path) for path in made}
        made.update(path for path, in self._db.execute("SELECT path FROM reads WHERE version IS NULL AND key IS NULL"))
        rows: tuple[_Rows, _Rows] = [], []
        for path, old in self._db.execute("SELECT DISTINCT path, version FROM reads WHERE version NOT NULL"):
            rows[path in made or path in parents and kind_of(old) == LIVE].append((path, old))
        return rows

    def _leave(self, observed: Iterable[tuple[bytes, str]]) -> None:
        self._db.executemany("REPLACE INTO final VALUES (?, ?, ?)", ((path, kind, _state(path, kind)) for path, kind in set(observed)))

    def _shown(self, paths: Iterable[str]) -> list[str]:
        return sorted({path.removeprefix(os.path.join(self._cwd, "")) for path in paths})

    def _absolute(self, path: str) -> str:
        return os.path.normpath(os.path.join(self._cwd, path))

    @functools.cached_property
    def _item_paths(self) -> set[str]:
        return set(map(self._absolute, self._of_items))

    def watch(self, function: object, literals: list[Any], of_items: Iterable[str]) -> list[str]:
        """Returns the changed files that the function names, itself or by their directory, and that no call was seen to read.

        A library in C or a child process may read them. They do not discard results: the script may write them after the map.
        """
        self._of_items = of_items
        with contextlib.suppress(Exception):  # such as a RecursionError
            self._borrowed = set(map(self._absolute, named_files(literals)))
            self._named = {root: _snapshot(root) for root in {*map(self._absolute, named_files(function)), *self._borrowed}
                           if not any(_is_within(busy, {root}) for busy in (self._cwd, tempfile.gettempdir()))}
        files = {path: now for found in self._named.values() for path, now in found.items() if not _is_within(path, self._item_paths)}
        self._unseen = set(files)
        # A directory that is new here was filled by the calls of an earlier run.
        files.update((root, "" if self.rows else "directory") for root in self._named if os.path.isdir(root))
        with self._db:
            if not self.rows:
                self._db.execute("DELETE FROM named")
            self._db.executemany("INSERT OR IGNORE INTO named VALUES (?, ?)", ((os.fsencode(path), now) for path, now in files.items()))
        earlier = {os.fsdecode(path): old for path, old in self._db.execute("SELECT * FROM named WHERE stamp != ''")}
        roots = earlier.keys() & self._named
        stale = [path for path, old in earlier.items()
                 if _is_within(path, roots) and stamp(path) != old and not _is_within(path, self._item_paths)]
        return sorted(set(self._shown(self._suspects(stale, roots, literals) if stale else ())) - set(self.changed))

    def _suspects(self, stale: list[str], roots: set[str], literals: list[Any]) -> list[str]:
        """Omits directories of which each call is seen to read a file, but not for names like theirs or like strings of the code."""
        reads = [(key, os.fsdecode(path)) for key, path, old in self._db.execute("SELECT * FROM reads WHERE key NOT NULL") if old
                 and not kind_of(old)]
        texts = {str(text) for part in literals for text in (part if isinstance(part, set) else [part])}
        for root in filter(os.path.isdir, roots.copy()):
            within = [(key, path) for key, path in reads if path.startswith(root + os.sep)]
            seen = {path for _, path in within}
            if len({key for key, _ in within}) >= len(self.rows) <= len(seen):
                roots = roots - {root} | {path for path in stale if path.startswith(root + os.sep) and (
                    len(stale) * len(seen) > _MAX_NAME_PAIRS or any(is_derived(path[len(root):], name) for name in seen)
                    or any(text.endswith(os.path.splitext(path)[1] or os.path.basename(path)) for text in texts))}
        return [path for path in stale if _is_within(path, roots)]

    def lost(self, keys: Iterable[bytes]) -> tuple[list[str], list[str]]:
        """Returns the shared files that may lack what these items have written, and the databases that may differ from theirs."""
        rows = self._db.execute(f"SELECT key, path FROM ({_SHARERS}) JOIN shared USING (path) WHERE mark = ?", (_LOST,)).fetchall()
        resumed = self.rows.keys() & keys if rows else set()
        paths = {path for key, path in rows if key in resumed or key is None and resumed}
        return self._shown(map(os.fsdecode, paths - self._databases)), self._shown(map(os.fsdecode, paths & self._databases))

    def _remember(self, path: bytes, mark: str) -> None:
        self._db.execute("INSERT INTO shared VALUES (?1, ?2) ON CONFLICT (path) DO UPDATE SET mark = ?2 WHERE mark != ?3",
                         (path, mark, _LOST))

    def _forget(self, paths: Iterable[str]) -> None:
        self._db.executemany("UPDATE named SET stamp = '' WHERE path = ?", ([os.fsencode(path)] for path in paths))

    def _note_written(self) -> None:
        """What has changed during the run counts as an output."""
        self._forget(root for root, files in self._named.items() if _snapshot(root) != files)
        self._insert_reads(None, [(path, None) for (path, kind), first in self._live.items() if version(path, kind) != first])

    def get(self, key: bytes) -> Record:
        row = self._db.execute("SELECT payload, stdout, stderr FROM results WHERE rowid = ? AND key = ? AND code = ?",
                               (self.rows[key], key, self._code)).fetchone()
        if row is None:
            raise SheafError("cannot resume: a map with other code has replaced the results of this key meanwhile\n"
                             "give each map its own key")
        return Record(0, *row)

    def put(self, outcomes: Iterable[Outcome], imported: dict[str, bytes]) -> None:
        """Keeps the records of a batch, and empties imported. After Ctrl-C in here, the next call makes up for what all items share."""
        common: set[tuple[str, str | None]] = set()
        with self._db:
            if self._first:  # calls are changing these files, and the run may be killed before close
                self._db.execute("DELETE FROM shared WHERE mark NOT IN ('', ?)", (_LOST,))
            for key, record, paths, edited in outcomes:
                own, outputs, made = self._take_reads(record.reads, paths, common) if record.reads else ([], [], set())
                if key is None:
                    common.update((path, None) for path in made)
                    continue
                with contextlib.suppress(sqlite3.DataError, OverflowError):  # beyond 1 GB; it runs again
                    self._db.execute("INSERT INTO results VALUES (?, ?, ?, ?, ?)", (key, self._code, *record[1:4]))
                    if edited:
                        self._db.execute("INSERT INTO edited VALUES (?, ?)", (key, self._code))
                    files = dict.fromkeys(paths, "") | {name: stamp(name) for name in self._files(record)}
                    self._db.executemany("INSERT INTO files VALUES (?, ?, ?)", ((key, os.fsencode(name), files[name]) for name in files))
                    stamps = {path: stamp(path) for path, _ in outputs}
                    own += [(path, LINK) for path, now in stamps.items() if not now]  # it has stayed on its node, or is removed
                    self._insert_reads(key, [*own, *((path, None) for path in made if not stamps.get(path))])
                    self._leave((os.fsencode(path), LINK) for path, old in own if path in made and kind_of(old) == LINK)
                    for path, how in outputs:
                        if now := stamps[path]:  # calls of any run may share a log.
                            row = ("", 0) if how == APPENDED else (now, self._run)
                            self._db.execute("INSERT INTO writes VALUES (?, ?, ?, ?)", (key, os.fsencode(path), *row))
                            if how == APPENDED and path not in self._appended:
                                self._appended.add(path)
                                if (mark := _mark(os.fsencode(path))).startswith(CONTENT):
                                    self._remember(os.fsencode(path), mark)
            self._insert_reads(None, common - self._common)
            self._db.executemany("INSERT OR IGNORE INTO imported VALUES (?, ?)",
                                 ((os.fsencode(name), imported[name] or self._imported(name)) for name in imported))
            if self._first:  # the run may be killed before close
                self._note_written()
        self._first = False
        self._common |= common
        imported.clear()

    def _take_reads(self, report: bytes, of_item: list[str], common: set[tuple[str, str | None]]) -> tuple[_Pairs, _Pairs, set[str]]:
        """Returns what only this item depends on, its outputs and all that it has changed, and adds the rows for all items."""
        own, shared, written, outputs, tried, made = pickle.loads(report)
        self._borrowed.update(self._absolute(name) for name, _, loaded in shared if loaded)
        own, shared = ([self._locate(*row[:2]) for row in rows] for rows in (own + tried, shared))
        item_paths = set(map(self._absolute, of_item))  # they are compared anyway
        if seen := self._unseen.intersection(path for path, now in own if kind_of(now) not in CHECKS):
            self._forget(seen)
        own = [row for row in own if not _is_within(row[0], item_paths)]
        self._borrowed.update(path for path, now in own if not kind_of(now) and _is_within(path, self._item_paths))
        common.update(row for row in shared if not _is_within(row[0], self._item_paths) or row[0] in self._borrowed and not kind_of(row[1]))
        common.update((self._absolute(name), None) for name in written)
        for path, now in own + shared:
            if (kind := kind_of(now)) in (LIVE, TREE):
                if (path, kind) not in self._live:
                    self._leave([(os.fsencode(path), kind)])
                    self._forget(self._unseen.intersection(_snapshot(path)) if kind == TREE and self._unseen else ())
                if self._live.setdefault((path, kind), now) != now:
                    common.add((path, None))
        outputs = [(path, how) for name, how in outputs if not _is_within(path := self._absolute(name), item_paths)]
        return own, outputs, {path for path in map(self._absolute, made) if not _is_within(path, item_paths)}

    def _locate(self, name: str, theirs: str) -> tuple[str, str]:
        """Returns the path and the version here of what a call has read. A node has files of its own, and copies have other times."""
        path = self._absolute(name)
        of_project = not os.path.isabs(name) or _is_within(path, {self._cwd})
        valid = self._same_machine or of_project and (self._in_place or theirs.startswith(CONTENT))
        return path, theirs if valid else self._local_version(path, kind_of(theirs))

    def _insert_reads(self, key: bytes | None, rows: Iterable[tuple[str, str | None]]) -> None:
        if rows:
            self._db.executemany("INSERT INTO reads VALUES (?, ?, ?)", ((key, os.fsencode(path), now) for path, now in rows))

    def _files(self, record: Record) -> list[str]:
        """Returns the files that a result names. Those of a directory that many results name count only for the first."""
        try:
            paths = named_files(self._loads(record.payload)) if len(record.payload) <= _MAX_SEARCHED_BYTES else []
        except Exception:  # that is reported at the item's turn
            return []
        files = [name for path in paths for name in ([path] if path in self._directories else tree(path))]
        self._directories.update(filter(os.path.isdir, paths))
        return files

    def close(self, keys: list[bytes]) -> None:
        """An output of one of these items that has changed during the run is shared, or temporary. Items of URLs have no keys."""
        with contextlib.closing(self._db), self._db:
            self._note_written()
            present = functools.cache(lambda: set(keys))
            self._db.create_function("shared", 3, lambda key, path, old: _differs(path, old) and (
                key not in self.rows or not keys or key in present()))
            self._db.execute("UPDATE writes SET stamp = NULL WHERE stamp NOT NULL AND shared(key, path, stamp)")
            self._db.create_function("isfile", 1, os.path.isfile)
            self._db.execute("INSERT INTO reads SELECT key, path, ?1 FROM writes WHERE stamp IS NULL AND NOT isfile(path) "
                             "EXCEPT SELECT * FROM reads WHERE version = ?1", (LINK,))
            self._leave((path, kind_of(old)) for path, old in self._observations()[1])
            for path, in self._db.execute(f"SELECT DISTINCT path FROM ({_SHARERS})").fetchall():
                self._remember(path, _mark(path))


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


def _state(path: bytes, kind: str) -> bytes | None:
    """Returns the names in a directory, nothing for a TREE or a database, which has a mark instead, and else the version."""
    if kind != LIVE:
        return None if kind == TREE else version(os.fsdecode(path), kind).encode()
    try:
        return os.fsencode("/".join(listing(os.fsdecode(path))))
    except OSError:
        return None if os.path.isfile(path) else b""


def _mark(path: bytes, size: int = -1) -> str:
    """Returns the size and a digest of a file or of its beginning, or nothing if there is no file.

    What may be a database has its stamp instead: closing it would release the locks of this process.
    """
    with contextlib.suppress(OSError):
        if os.path.isfile(path):
            if size < 0 and (size := os.path.getsize(path)) and not size % SQLITE_PAGE_BYTES:
                return stamp(path)
            with open(path, "rb") as file:
                head = file.read(count := min(size, _MARKED_BYTES))
                file.seek(size - count)
                return f"{CONTENT}{size} {digest(head + file.read(count)).hex()}"
    return ""


def _has_kept(path: bytes, mark: str | None) -> bool:
    if mark is None or mark.startswith(CONTENT + "0 "):
        return os.path.exists(path)
    return not mark or mark == (_mark(path, int(mark[1:].split()[0])) if mark.startswith(CONTENT) else stamp(path))


def _differs(path: bytes, old: str) -> bool:
    return stamp(path) != old if old else not os.path.exists(path)


def _is_within(path: str, roots: Container[str]) -> bool:
    while roots and path not in roots and path != (parent := os.path.dirname(path)):
        path = parent
    return path in roots


def _snapshot(root: str) -> dict[str, str]:
    """Returns the stamp of a file, or those of the first files of a directory, without hidden ones and code."""
    paths, left = [root] if os.path.isfile(root) else [], _MAX_WALKED_ENTRIES
    for parent, directories, files in os.walk(root, followlinks=True):
        directories[:] = sorted(name for name in directories if not name.startswith((".", "__pycache__")))
        paths += [os.path.join(parent, name) for name in sorted(files)[:left] if name[0] != "."]
        if (left := left - len(files) - 1) <= 0:
            break
    return {path: stamp(path) for path in paths if not path.endswith(".py")}
