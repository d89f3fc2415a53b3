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


class Items:
    kind: str
    count: int | None  # unknown for URLs
    pending: Sequence[int] = ()

    def __init__(self, session: Session) -> None:
        self.session = session

    def item(self, index: int) -> Any:
        raise NotImplementedError

    def identities(self) -> Iterator[tuple[bytes, list[str]]]:
        """Returns a digest of each item, and the files that it names."""
        return iter(())

    def send(self, positions: range, batch_size: int | None) -> tuple[int, Locator]:
        """Requests a run, and returns its ID."""
        raise NotImplementedError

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
        if resume:
            from . import _resume
            identify_class = functools.lru_cache(_MAX_CACHED)(_resume.identify)
        self._path, self._offsets = session.scratch.path("values"), array("Q", [0])
        with open(self._path, "wb") as file:
            for index, value in enumerate(values):
                try:
                    data = survey.dump_item(value)
                except Exception as error:
                    raise unpicklable(f"item {index} ({short(value)})", error)
                if resume:
                    self._digests += _resume.identify(value, identify_class, data)
                    if files := _resume.named_files(value):
                        self._named[index] = files
                self._offsets.append(self._offsets[-1] + file.write(_worker.LENGTH.pack(len(data))) + file.write(data))
        self.count = len(self._offsets) - 1

    def item(self, index: int) -> Any:
        with open(self._path, "rb") as file:
            file.seek(self._offsets[index])
            data = next(_worker.read_pickles(file))
        try:
            return self._loads(data)
        except Exception as error:
            return f"<cannot unpickle: {error}>"

    def identities(self) -> Iterator[tuple[bytes, list[str]]]:
        from ._resume import DIGEST_BYTES
        digests, self._digests = self._digests, bytearray()
        for index, start in enumerate(range(0, len(digests), DIGEST_BYTES)):
            yield bytes(digests[start:start + DIGEST_BYTES]), self._named.pop(index, [])

    def send(self, positions: range, batch_size: int | None) -> tuple[int, Locator]:
        size, offsets = batch_size or self.automatic_size(len(positions)), self._offsets
        paths, starts = [], [positions.start]
        with open(self._path, "rb") as file:
            while (start := starts[-1]) < positions.stop:
                # Automatic batches begin small, so that results come early, and end small, so that slots finish together.
                limit = batch_size or min(size, 1 + min(start - positions.start, (positions.stop - start) // 2) // self.session.slots)
                data, end = bytearray(), start
                while end < min(start + limit, positions.stop) and (batch_size or len(data) < _MAX_BATCH_BYTES):
                    index, end = self.pending[end], end + 1
                    file.seek(offsets[index])
                    data += file.read(offsets[index + 1] - offsets[index])
                first, last = self.pending[start], self.pending[end - 1]  # messages quote the name
                name = f"item-{first}" if first == last else f"items-{first}-to-{last}"
                paths.append(self.session.scratch.write("items/" + name, data))
                starts.append(end)
        return self.session.request(paths), lambda ended: range(starts[ended.get("first", 0)], starts[ended.get("first", 0) + 1])


class Paths(Items):
    """Files of this machine."""

    kind = "files"

    def __init__(self, session: Session, paths: list[str]) -> None:
        super().__init__(session)
        self._paths, self.count = paths, len(paths)

    def item(self, index: int) -> str:
        return self._paths[index]

    def identities(self) -> Iterator[tuple[bytes, list[str]]]:
        from . import _resume
        return ((_resume.digest(os.fsencode(path)), [path]) for path in self._paths)

    def send(self, positions: range, batch_size: int | None) -> tuple[int, Locator]:
        paths = (self._paths[self.pending[position]] for position in positions)
        number = self.session.request(paths, n=batch_size or self.automatic_size(len(positions)))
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
