"""Files as items."""

import contextlib
import os
import re
from collections.abc import Iterator

from ._session import Session


class Files:
    """The files that globs, paths or URLs name. Iterating lists local ones, in the order in which `map` takes them."""

    def __init__(self, patterns: list[str]) -> None:
        self.patterns = patterns
        self.are_urls = any(re.match(r"[a-z][a-z0-9+.-]*://", pattern) for pattern in patterns)

    def __repr__(self) -> str:
        return f"sheaf.files({', '.join(map(repr, self.patterns))})"

    def __iter__(self) -> Iterator[str]:
        if self.are_urls:
            raise TypeError(f"cannot list {self!r}: only a run lists URLs")
        with contextlib.closing(Session({})) as session:
            session.start("files")
            return iter(list_files(session, self))


def list_files(session: Session, files: Files) -> list[str]:
    return os.fsdecode(session.query(globs=files.patterns, list=True)).split("\0")[:-1] if files.patterns else []


def files(*patterns: "str | os.PathLike[str]") -> Files:
    """Names files as items of `map`, as the arguments of `agent run` do. The function gets a path that it can open on its node."""
    return Files([os.path.expanduser(pattern) for pattern in patterns])
