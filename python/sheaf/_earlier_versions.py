"""The versions by which release 0.3.0 has recorded the files that calls used. The first character says what a call has learned."""

import hashlib
import os
import re
import stat

from ._digests import stamp

_CONTENT = "#"  # the digest of a small file. A larger one has its stamp, and a missing one nothing
_LIVE = "*"  # the names in a directory, or the stamp of a database
_EXISTS, _LINK, _ACCESS, _SIZE, _METADATA = _CHECKS = "?", "@", "!", "+", "="
_TREE = "/"  # the stamps of all that is in a directory of a command
_MAX_HASHED_BYTES = 256 << 10
_MAX_ENTRIES = 10_000
_UNLISTED = re.compile(r"\.sheaf(-.*)?|__pycache__|\.git|\.DS_Store|\.ipynb_checkpoints|\.nfs[0-9a-f]+|\..*\.sw[a-px]|\.#.*")


def file_hash(path: str | bytes) -> bytes:
    with open(path, "rb") as file:
        return hashlib.sha256(file.read()).digest()


def version(name: bytes, old: str) -> str:
    """Returns the present version of a path, of the same kind as an old one."""
    path, kind = os.fsdecode(name), old[:1]
    try:
        if kind in _CHECKS:
            return kind + _check(path, kind)
        if kind == _TREE:
            os.stat(path)
            return kind + _digest([(part, stamp(path + part)) for part in _below(os.path.realpath(path))])
        if kind == _LIVE and os.path.isdir(path):
            return kind + (_digest(names) if (names := _listing(path)) else "")
        if kind != _LIVE and os.path.isfile(path) and os.path.getsize(path) <= _MAX_HASHED_BYTES:
            return _CONTENT + file_hash(path).hex()[:32]
    except OSError:
        if kind in (*_CHECKS, _TREE):
            return kind
    return (kind if kind == _LIVE else "") + stamp(path)


def _check(path: str, kind: str) -> str:
    info = os.lstat(path) if kind == _LINK else os.stat(path)
    if stat.S_ISLNK(info.st_mode):
        return "link " + ascii(os.readlink(path))
    if kind == _ACCESS:
        return ascii([os.access(path, mode) for mode in (os.R_OK, os.W_OK, os.X_OK)])
    if kind in (_SIZE, _METADATA) and stat.S_ISREG(info.st_mode):
        return f"{info.st_size}" if kind == _SIZE else f"{info.st_size} {info.st_mtime_ns} {info.st_mode}"
    return stat.filemode(info.st_mode)[0]


def _digest(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:32]


def _listing(path: str) -> list[str]:
    return sorted(name for name in os.listdir(path) if not _UNLISTED.fullmatch(name))


def _below(root: str) -> list[str]:
    """Returns what to append to a path for itself and for each thing in it, without following links."""
    found = [""]
    for part in found:  # it grows
        if len(found) < _MAX_ENTRIES and not os.path.islink(root + part) and os.path.isdir(root + part) and os.access(root + part, os.R_OK):
            found += [part + os.sep + name for name in _listing(root + part)[:_MAX_ENTRIES]]
    return found
