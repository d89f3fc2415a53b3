"""Decides which calls of a map have to run, and keeps the results of the others."""

import base64
import itertools
import os
import sys
from array import array
from collections.abc import Iterable, Iterator
from typing import Any

from . import _store, _variables, _worker
from ._call_list import CallList
from ._digests import digest, identify, plain_globals, stamps
from ._items import Items
from ._session import Event, Session, encode_names
from ._show import show
from ._state import Survey
from ._upgrade import EarlierStore
from ._worker import Record

# What the store has of a call, as the binary takes it.
_NO_RESULT, _RESULT, _EARLIER_RESULT, _EARLIER_EDIT = range(4)
# Both processes hold a request several times.
_NAMES_PER_REQUEST = 10_000


def code_parts(function: Any, survey: Survey, memmaps: Iterable[str], options: dict[str, Any]) -> dict[str, bytes]:
    """Returns digests of the values that all calls depend on, by their names for the user. That of the function is empty."""
    env = options.get("env") or []
    named = [] if isinstance(env, dict) else [os.environ.get(name) for name in ([env] if isinstance(env, str) else env)]
    parts = {f"{path.replace(':', '.')}.{name}": identify(value) for (path, name), value in (survey.values | survey.expected).items()}
    parts |= {"$" + name: identify(value) for name, value in _variables.changed(options).items() if not _variables.is_credential(name)}
    parts["$TZ"] = identify(os.environ.get("TZ"))  # the C library reads it for datetime
    parts |= {path: stamps(path) for path in memmaps}  # a new file lacks what finished calls have written
    parts |= {"env": digest(ascii([env, named]).encode()), "": identify(function)}
    return parts | {name: identify(value) for name, value in plain_globals(function).items()}


def usable_parts(survey: Survey, options: dict[str, Any]) -> dict[str, bytes]:
    """Returns digests of what counts only if a worker uses it: the settings of each package, and the environment variables."""
    parts = {package: identify(sorted(values.items())) for package, values in survey.settings.items()}
    return parts | {"$" + name: digest(os.fsencode(value)) for name, value in _variables.compared(options).items()}


class Resumer:
    """A call is done if the store has its result, and the binary's journal finds that its files are the same.

    The calls of URLs are known only after they have run. Their workers get the digests of those that are done, and skip them.
    """

    def __init__(self, session: Session, items: Items, identity: object, parts: dict[str, bytes], usable: dict[str, bytes]) -> None:
        self._session, self._items, self._usable = session, items, usable
        self._calls = CallList()
        self._named: dict[int, list[str]] = {}  # the files that items name
        key = digest(ascii([os.getcwd(), sys.version_info[:2], identity]).encode()).hex()
        path = os.path.join(_store.directory(), key)
        self._store = _store.Store(f"{path}.{session.ask(open=key).get('copy', 0)}")
        try:
            self._list_calls()
            states = bytearray(map(self._has_result, range(len(self._calls))))
            changes = self._store.changes(parts, usable)
            if os.path.exists(path):
                self._upgrade(EarlierStore(path, session, parts, usable), states)
            self.pending = self._compare(states, changes)
            self._store.replace_code(parts, forget_used=bool(changes))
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

    def _has_result(self, index: int) -> bool:
        row = self._store.rows.get(self._calls.unique_name(index))
        return row is not None and row[1] == self._calls.digests[index]

    def _upgrade(self, earlier: EarlierStore, states: bytearray) -> None:
        """Moves the valid results of 0.3.0 into the store."""
        calls = self._calls
        if self._items.count is None:
            keys = {len(states) + i: key for i, key in enumerate(earlier.valid)}
            for key in keys.values():
                calls.append(key.hex().encode(), key)
            states += bytes(len(keys))
        else:
            keys = {index: earlier.key(item_digest, self._named.get(index, [])) for index, item_digest in enumerate(calls.digests)}
        taken = {index: key for index, key in keys.items() if key in earlier.valid and states[index] == _NO_RESULT}
        self._store.remove(map(calls.unique_name, taken))
        self._store.rows |= self._store.put(((calls.unique_name(i), calls.digests[i], earlier.get(key)) for i, key in taken.items()), ())
        for index, key in taken.items():
            states[index] = _EARLIER_EDIT if key in earlier.edited else _EARLIER_RESULT
        earlier.close(keys.values())

    def _compare(self, states: bytearray, changes: list[str]) -> "array[int]":
        """Returns the indices of the calls that have to run, and removes their old results."""
        names = iter(self._calls.names)
        while part := encode_names(itertools.islice(names, _NAMES_PER_REQUEST)):
            self._session.ask(names=part)
        named = {index: encode_names(map(os.fsencode, files)) for index, files in self._named.items()}
        causes = [name for name in changes if name] or ["the function"]
        reply = self._session.ask(resume={
            "states": base64.b64encode(states).decode(),
            "named": {} if self._items.kind == "files" else named, "files": self._items.kind == "files",
            "outdated": f"{causes[0]} changed" if changes else ""})
        if _RESULT in states and not self._session.quiet:
            show("stderr", reply["note"] + "\n")
        pending = array("Q", (index for index, runs in enumerate(base64.b64decode(reply.get("data", ""))) if runs))
        self._store.remove(map(self._calls.unique_name, pending))
        if changes and not self._named:  # nothing can bring back the results of other items
            self._store.remove(self._store.rows.keys() - set(map(self._calls.unique_name, range(len(self._calls)))))
        return pending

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
