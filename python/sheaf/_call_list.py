"""The names and digests of the calls of a map. An object for each would take three times the memory."""

import itertools
from array import array
from collections import Counter
from collections.abc import Iterator


class ByteStrings:
    """A list of bytes objects in one buffer."""

    def __init__(self) -> None:
        self._data, self._offsets = bytearray(), array("Q", [0])

    def __len__(self) -> int:
        return len(self._offsets) - 1

    def __getitem__(self, index: int) -> bytes:
        return bytes(self._data[self._offsets[index]:self._offsets[index + 1]])

    def __iter__(self) -> Iterator[bytes]:
        return map(self.__getitem__, range(len(self)))

    def append(self, value: bytes) -> None:
        self._data += value
        self._offsets.append(len(self._data))


class CallList:
    """Equal items have the same name, which the journal allows. The store needs a unique one."""

    def __init__(self) -> None:
        self.names, self.digests = ByteStrings(), ByteStrings()
        self._numbers: dict[int, int] = {}  # by index, among the calls of the same name, from the second on

    def __len__(self) -> int:
        return len(self.names)

    def append(self, name: bytes, digest: bytes) -> None:
        self.names.append(name)
        self.digests.append(digest)

    def number_equal_names(self) -> None:
        repeated = {a for a, b in itertools.pairwise(sorted(map(hash, self.names))) if a == b}
        if not repeated:
            return
        seen: Counter[bytes] = Counter()
        for index, name in enumerate(self.names):
            if hash(name) in repeated:
                seen[name] += 1
                if seen[name] > 1:
                    self._numbers[index] = seen[name]

    def unique_name(self, index: int) -> bytes:
        number = self._numbers.get(index)
        return b"%s\0%d" % (self.names[index], number) if number else self.names[index]
