"""Files as items."""

import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from typing import Any

from ._errors import short
from ._session import Session


class Files:
    """The files that globs, paths or URLs name. Local ones are listed once, when they are first iterated or mapped."""

    def __init__(self, patterns: list[str]) -> None:
        self.patterns = patterns
        self._paths: list[str] | None = None if patterns else []
        self.are_urls = any(re.match(r"[a-z][a-z0-9+.-]*://", pattern) for pattern in patterns)

    def __repr__(self) -> str:
        return f"sheaf.files({', '.join(map(repr, self.patterns))})"

    def __iter__(self) -> Iterator[str]:
        if self.are_urls:
            raise TypeError(f"cannot list {self!r}: only a run lists URLs")
        if self._paths is not None:
            return iter(self._paths)
        with contextlib.closing(Session({})) as session:
            session.start("files")
            return iter(self.paths(session))

    def paths(self, session: Session) -> list[str]:
        if self._paths is None:
            self._paths = os.fsdecode(session.query(globs=self.patterns, list=True)).split("\0")[:-1]
        return self._paths


def files(*patterns: "str | os.PathLike[str] | Iterable[str | os.PathLike[str]]") -> Files:
    """Names files as items of `map`, as the arguments of `agent run` do. The function gets a path that it can open on its node."""
    flat: list[Any] = []
    for group in patterns:
        if isinstance(group, Iterable) and not isinstance(group, (str, bytes)):
            flat.extend(group)
        else:
            flat.append(group)
    for pattern in flat:
        if not isinstance(pattern, (str, os.PathLike)):
            raise TypeError(f"sheaf.files takes globs, paths and URLs, or lists of them, not {short(pattern)}")
    return Files([os.path.expanduser(pattern) for pattern in flat])
