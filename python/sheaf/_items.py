"""The three kinds of items of `map`. Each sends ranges of `pending`, the indices of the items that have to run."""

import functools
import os
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from . import _worker
from ._errors import short
from ._session import Event, Session, unpicklable
from ._state import Survey

# Batches for each slot. The last ones then leave a slot idle for at most a percent or two of the time.
_BATCHES_PER_SLOT = 64
# Other machines may have more slots than are known at the start.
_MIN_REMOTE_SLOTS = 16
# A crash repeats its batch, and a worker holds one in memory.
_MAX_BATCH_ITEMS, _MAX_BATCH_BYTES = 1000, 8 << 20
# The classes that items have in common are examined once.
_MAX_CACHED = 1024

# Returns the positions in `pending` of the items of a partition.
Locator = Callable[[Event], range]
# The name of an item in the journal, its digest, and the files that it names. The name of a string or a path is that path.
Identity = tuple[bytes, bytes, list[str]]
_MAX_NAME_BYTES = 1024


class Items:
    kind: str
    count: int | None  # unknown for URLs
    pending: Sequence[int] = ()

    def __init__(self, session: Session) -> None:
        self.session = session

    def item(self, index: int) -> Any:
        raise NotImplementedError

    def identities(self) -> Iterator[Identity]:
        return iter(())

    def send(self, positions: range, batch_size: int | None) -> tuple[int, Locator]:
        """Requests a run, and returns its ID."""
        raise NotImplementedError

    def calls(self, batches: Iterable[range]) -> list[list[int]] | None:
        """Returns the indices at some ranges of positions, for the journal."""
        return [[self.pending[position] for position in batch] for batch in batches] if self.session.resumes else None

    def name(self, index: int) -> str:
        return f"item {index} ({short(self.item(index))})"

    def automatic_size(self, count: int) -> int:
        slots = self.session.slots if self.session.local else max(self.session.slots, _MIN_REMOTE_SLOTS)
        return min(max(count // (_BATCHES_PER_SLOT * slots), 1), _MAX_BATCH_ITEMS)


class Values(Items):
    """Picklable values. They are kept in a file, and only their offsets in memory."""

    kind = "values"

    def __init__(self, session: Session, values: Iterable[Any], survey: Survey, resume: bool) -> None:
        super().__init__(session)
        self._loads = survey.sent.loads
        self._digests = bytearray()  # objects for each item would take ten times as much
        self._named: dict[int, list[str]] = {}
        self._paths: dict[int, bytes] = {}  # the items that may be paths
        if resume:
            from . import _digests
            identify_class = functools.lru_cache(_MAX_CACHED)(_digests.identify)
        self._path, self._offsets = session.scratch.path("values"), array("Q", [0])
        with open(self._path, "wb") as file:
            for index, value in enumerate(values):
                try:
                    data = survey.dump_item(value)
                except Exception as error:
                    raise unpicklable(f"item {index} ({short(value)})", error)
                if resume:
                    self._digests += _digests.identify(value, identify_class, data)
                    if files := _digests.named_files(value):
                        self._named[index] = files
                    if path := _as_path(value):
                        self._paths[index] = path
                file.write(_worker.LENGTH.pack(len(data)))
                file.write(data)
                self._offsets.append(self._offsets[-1] + _worker.LENGTH.size + len(data))
        self.count = len(self._offsets) - 1

    def item(self, index: int) -> Any:
        with open(self._path, "rb") as file:
            file.seek(self._offsets[index])
            data = next(_worker.read_pickles(file))
        try:
            return self._loads(data)
        except Exception as error:
            return f"<cannot unpickle: {error}>"

    def identities(self) -> Iterator[Identity]:
        from ._digests import DIGEST_BYTES
        digests, self._digests = self._digests, bytearray()
        for index, start in enumerate(range(0, len(digests), DIGEST_BYTES)):
            digest = bytes(digests[start:start + DIGEST_BYTES])
            yield self._paths.pop(index, b"") or digest.hex().encode(), digest, self._named.pop(index, [])

    def send(self, positions: range, batch_size: int | None) -> tuple[int, Locator]:
        size, offsets = batch_size or self.automatic_size(len(positions)), self._offsets
        paths, starts = [], [positions.start]
        with open(self._path, "rb") as file:
            while (start := starts[-1]) < positions.stop:
                # Automatic batches begin small, so that results come early, and end small, so that slots finish together.
                distance_to_edge = min(start - positions.start, (positions.stop - start) // 2)
                limit = batch_size or min(size, 1 + distance_to_edge // self.session.slots)
                data, end = bytearray(), start
                while end < min(start + limit, positions.stop) and (batch_size or len(data) < _MAX_BATCH_BYTES):
                    index = self.pending[end]
                    end += 1
                    file.seek(offsets[index])
                    data += file.read(offsets[index + 1] - offsets[index])
                first, last = self.pending[start], self.pending[end - 1]  # messages quote the name
                name = f"item-{first}" if first == last else f"items-{first}-to-{last}"
                paths.append(self.session.scratch.write("items/" + name, data))
                starts.append(end)
        calls = self.calls(range(start, end) for start, end in zip(starts, starts[1:]))
        number = self.session.request(paths, calls=calls)
        return number, lambda ended: range(starts[ended.get("first", 0)], starts[ended.get("first", 0) + 1])


def _as_path(value: object) -> bytes:
    """Returns a string or a path as the name of a file, or nothing if it cannot be one."""
    if not isinstance(value, (str, os.PathLike)):
        return b""
    try:
        path = os.fsencode(value)
    except UnicodeError:
        return b""
    return path if len(path) <= _MAX_NAME_BYTES and b"\0" not in path else b""


class Paths(Items):
    """Files of this machine."""

    kind = "files"

    def __init__(self, session: Session, paths: list[str]) -> None:
        super().__init__(session)
        self._paths, self.count = paths, len(paths)

    def item(self, index: int) -> str:
        return self._paths[index]

    def identities(self) -> Iterator[Identity]:
        from . import _digests
        return ((os.fsencode(path), _digests.digest(os.fsencode(path)), [path]) for path in self._paths)

    def send(self, positions: range, batch_size: int | None) -> tuple[int, Locator]:
        paths = (self._paths[self.pending[position]] for position in positions)
        calls = self.calls(range(position, position + 1) for position in positions)
        number = self.session.request(paths, calls=calls, n=batch_size or self.automatic_size(len(positions)))
        return number, lambda ended: positions[ended.get("first", 0):][:ended["count"]]


class URLs(Items):
    """Files that only the run lists. Each is a partition."""

    kind, count = "urls", None

    def __init__(self, session: Session, patterns: list[str]) -> None:
        super().__init__(session)
        self._patterns = patterns
        self._urls: dict[int, str] = {}

    def item(self, index: int) -> str:
        return self._urls.get(index, " ".join(self._patterns))

    def send(self, positions: range, batch_size: int | None) -> tuple[int, Locator]:
        def locate(ended: Event) -> range:
            self._urls[ended["partition"]] = ended["urls"][0]
            return range(ended["partition"], ended["partition"] + 1)

        return self.session.request(globs=self._patterns), locate
