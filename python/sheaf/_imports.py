"""The source files that a worker really imports. It has a copy of this module, which therefore needs only the standard library."""

import hashlib
import os
from importlib.machinery import SourceFileLoader
from typing import Any


def is_installed(path: str) -> bool:
    """Reports whether a path belongs to Python or to an installed package, and not to the user's project."""
    parts = os.path.abspath(path).split(os.sep)
    standard = os.path.dirname(os.__file__)
    return "site-packages" in parts or "dist-packages" in parts or path.startswith(standard) or not os.path.exists(path or ".")


def content(path: str | bytes) -> bytes:
    """Returns a digest of a file, or nothing if it cannot be read."""
    try:
        with open(path, "rb") as file:
            return hashlib.sha256(file.read()).digest()
    except OSError:
        return b""


def watch(imported: dict[tuple[str, bytes], None], workspace: str) -> None:
    """From now on adds each of the user's files as it is at its import, by a path that is relative if there is a workspace."""
    get_code = SourceFileLoader.get_code

    def noting(loader: SourceFileLoader, fullname: str) -> Any:
        if not is_installed(path := os.path.abspath(loader.path)):
            imported[os.path.relpath(path, workspace) if workspace else path, content(path)] = None
        return get_code(loader, fullname)

    setattr(SourceFileLoader, "get_code", noting)
