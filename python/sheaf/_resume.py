"""Decides which calls of a map have to run, and keeps the results of the others."""

import base64
import contextlib
import itertools
import os
import sys
from array import array
from collections.abc import Iterable, Iterator
from typing import Any

from . import _store, _variables, _worker
from ._agent import advice
from ._call_list import CallList
from ._digests import digest, identify, plain_globals, stamps
from ._errors import SheafError
from ._items import Items
from ._session import Event, Session, encode_names
from ._show import show
from ._state import Survey
from ._upgrade import EarlierStore
from ._worker import Record

# What the store has of a call, as the binary takes it.
_NO_RESULT, _RESULT, _EARLIER_RESULT, _EARLIER_EDIT, _HELD_RESULT = range(5)
# Both processes hold a request several times.
_NAMES_PER_REQUEST = 10_000


def part_name(path: str, name: str) -> str:
    return f"{path.replace(':', '.')}.{name}"


def code_parts(function: Any, survey: Survey, memmaps: Iterable[str], options: dict[str, Any]) -> dict[str, bytes]:
    """Returns digests of the values that all calls depend on, by their names for the user. That of the function is empty."""
    env = options.get("env") or []
    named = [] if isinstance(env, dict) else [os.environ.get(name) for name in ([env] if isinstance(env, str) else env)]
    parts = {part_name(*piece): identify(value) for piece, value in (survey.values | survey.expected).items()}
    parts |= {"$" + name: identify(value) for name, value in _variables.changed(options).items()}
    parts["$TZ"] = identify(os.environ.get("TZ"))  # the C library reads it for datetime
    parts |= {path: stamps(path) for path in memmaps}  # a new file lacks what finished calls have written
    parts |= {"env": digest(ascii([env, named]).encode()), "": identify(function)}
    return parts | {name: identify(value) for name, value in plain_globals(function).items()}


def usable_parts(survey: Survey, options: dict[str, Any]) -> dict[str, bytes]:
    """Returns digests of what counts only if a worker uses it: the settings of each package, large values and environment variables."""
    parts = {package: identify(sorted(values.items())) for package, values in survey.settings.items()}
    parts |= {part_name(*piece): identify(value) for piece, value in survey.large.items()}
    return parts | {"$" + name: digest(os.fsencode(value)) for name, value in _variables.compared(options).items()}


class Resumer:
    """A call is done if the store has its result, and the binary's journal finds that its files are the same.

    The calls of URLs are known only after they have run. Their workers get the digests of those that are done, and skip them.
    """

    def __init__(self, session: Session, items: Items, identity: object, parts: dict[str, bytes], usable: dict[str, bytes],
                 accept: bool) -> None:
        self._session, self._items, self._usable = session, items, usable
        self._calls = CallList()
        self._named: dict[int, list[str]] = {}  # the files that items name
        origin = os.fsdecode(base64.b64decode(session.ask(origin=True)["data"]))
        key = digest(ascii([origin, sys.version_info[:2], identity]).encode()).hex()
        path = os.path.join(_store.directory(), key)
        self._store = _store.Store(f"{path}.{session.ask(open=key).get('copy', 0)}")
        try:
            self._store.note_directory(os.path.realpath(os.getcwd()), origin)
            self._list_calls()
            states = bytearray(map(self._state, range(len(self._calls))))
            changes = self._store.changes(parts, usable)
            if os.path.exists(path):
                with contextlib.closing(EarlierStore(path)) as earlier:
                    keys = self._upgrade(earlier, earlier.find_valid(session, parts, usable), states, accept)
                    self._compare(states, changes, earlier.find_changes(keys))
                    earlier.note_comparison(keys, self.pending)
            else:
                self._compare(states, changes, {})
            if accept:
                self._store.accept_used(usable)
                self._store.forget_mentions(map(self._calls.unique_name, range(len(self._calls))))
            outdated = bool(changes) and not accept
            self._update_store(states, outdated)
            self._store.replace_code(parts, forget_used=outdated)
        except BaseException:
            self._store.close()
            raise
        if items.count is None:
            self._by_digest = {content: name for name, (_, content) in self._store.rows.items()}
            session.scratch.write("lib/finished", b"".join(_worker.LENGTH.pack(len(content)) + content for content in self._by_digest))

    @property
    def names_files(self) -> bool:
        return bool(self._named)

    def _list_calls(self) -> None:
        if self._items.count is None:
            for name, (_, content) in self._store.rows.items():
                self._calls.append(name, content)
        for index, (name, item_digest, files) in enumerate(self._items.identities()):
            self._calls.append(name, item_digest)
            if files:
                self._named[index] = files
        self._calls.number_equal_names()

    def _state(self, index: int) -> int:
        _, kept = self._store.rows.get(self._calls.unique_name(index), (0, None))
        content = self._calls.digests[index]
        return _RESULT if kept == content else _HELD_RESULT if kept == _store.HELD + content else _NO_RESULT

    def _upgrade(self, earlier: EarlierStore, valid: dict[bytes, int], states: bytearray, accept: bool) -> dict[int, bytes]:
        """Moves the valid results of 0.3.0 into the store. It returns the keys that the calls had there, by their indices."""
        calls = self._calls
        if self._items.count is None:
            for key in valid:
                calls.append(key.hex().encode(), key)
            states += bytes(len(valid))
            keys = dict(enumerate(calls.digests))
        else:
            keys = {index: earlier.key(item_digest, self._named.get(index, [])) for index, item_digest in enumerate(calls.digests)}
        taken = {index: key for index, key in keys.items() if key in valid and states[index] == _NO_RESULT}
        if not accept and not earlier.outdated.isdisjoint(taken.values()):
            raise SheafError("some results are out of date, but their calls have edited files\n"
                             "to keep the results as they are, add accept=True; to make the calls again, change the key of resume")
        records = ((calls.unique_name(index), calls.digests[index], earlier.get(valid[key])) for index, key in taken.items())
        self._store.rows |= self._store.put(records, ())
        for index, key in taken.items():
            states[index] = _EARLIER_EDIT if key in earlier.edited else _EARLIER_RESULT
        earlier.remove(valid[key] for key in keys.values() if key in valid)
        return keys

    def _compare(self, states: bytearray, changes: list[str], changed_files: dict[int, list[bytes]]) -> None:
        """Has the binary find the calls that have to run."""
        names = iter(self._calls.names)
        while part := encode_names(itertools.islice(names, _NAMES_PER_REQUEST)):
            self._session.ask(names=part)
        named = {index: encode_names(map(os.fsencode, files)) for index, files in self._named.items()}
        causes = [name for name in changes if name] or ["the function"]
        mentions = self._store.mentions
        reply = self._session.ask(resume={
            "states": base64.b64encode(states).decode(),
            "named": {} if self._items.kind == "files" else named, "files": self._items.kind == "files",
            "changed": {index: encode_names(files) for index, files in changed_files.items()},
            "mentions": [index for index in range(len(states)) if mentions and self._calls.unique_name(index) in mentions],
            "outdated": f"{causes[0]} changed" if changes else ""})
        if (_RESULT in states or _HELD_RESULT in states) and not self._session.quiet:
            show("stderr", advice(reply["note"]) + "\n")
        self._runs = base64.b64decode(reply.get("data", ""))
        self.pending = array("Q", (index for index, runs in enumerate(self._runs) if runs))

    def _update_store(self, states: bytearray, outdated: bool) -> None:
        """Holds the results of the calls that have to run, as the journal does, and releases those that count again."""
        calls, store = self._calls, self._store
        may_hold = not outdated and self._items.count is not None  # the next call of a URL has another name
        store.remove(calls.unique_name(index) for index in self.pending if not may_hold or states[index] not in (_RESULT, _HELD_RESULT))
        store.set_digests((calls.unique_name(index), _store.HELD * runs + calls.digests[index]) for index, runs in enumerate(self._runs)
                          if (may_hold and states[index] == _RESULT if runs else states[index] == _HELD_RESULT))
        if outdated and not self._named:  # nothing can bring back the results of other items
            store.remove(store.rows.keys() - set(map(calls.unique_name, range(len(calls)))))

    def get(self, index: int) -> Record:
        return self._store.get(self._calls.unique_name(index))

    def get_skipped(self, record: Record) -> Record:
        """Returns the result of a URL that a worker has skipped."""
        return self._store.get(self._by_digest[record.key])

    def put(self, ended: Event, records: Iterable[tuple[int, Record]]) -> None:
        """Keeps the results of a partition, which come with the indices of their items."""
        def results() -> Iterator[tuple[bytes, bytes, Record]]:
            for index, record in records:
                if record.status != _worker.RETURNED:
                    continue
                if self._items.count is None:
                    yield f"{ended['run']}-{ended['partition']}".encode(), record.key, record
                else:
                    yield self._calls.unique_name(index), self._calls.digests[index], record

        def used() -> Iterator[tuple[str, bytes]]:  # it is complete only after the records are read
            yield from ((name, self._usable.get(name, _store.UNSET)) for name in self._session.used)

        self._store.put(results(), used())
        self._session.used.clear()

    def close(self) -> None:
        self._store.close()
