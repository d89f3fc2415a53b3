"""What calls observe and produce. A worker has a copy of this module, which therefore needs only the standard library."""

from __future__ import annotations

import collections.abc
import contextlib
import fnmatch
import functools
import hashlib
import itertools
import os
import pickle
import re
import shlex
import stat
import sys
from types import CodeType, FrameType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any, Callable, Iterator

# A version is empty for a missing file, and else its stamp, unless it begins with one of these.
CONTENT = "#"  # the digest of a small file, which a script may write anew before each map
LIVE = "*"  # a directory or a database. Nothing shows whether calls write to it, so a change during the run counts as theirs.
# What a call has learned without opening it. Directories and links have no times here: those change all the time.
# TREE has the stamps of all that is in a directory of a command. It does not count if it changes during a run.
EXISTS, LINK, ACCESS, SIZE, METADATA, TREE = CHECKS = "?", "@", "!", "+", "=", "/"
ABSENT = "", LIVE, *CHECKS

ENVIRONMENT = "os.environ"  # stands among the variables for a copy or a listing of them all

# How a call has written a file.
REPLACED, APPENDED, AT_START = "w", "a", ""
# These functions of os have no audit event.
WRAPPED = "stat", "lstat", "readlink", "access"

_MAX_HASHED_BYTES = 256 << 10  # that takes less than a millisecond
_MAX_CACHED_VERSIONS = 4096
# A place in the code that has read more files does not keep their content for later calls.
_MAX_FILES_OF_A_PLACE = 10_000
# Up to this many common files are reported with each batch, since the caller may never get the first one.
_MAX_REPEATED = 100
_MAX_REMEMBERED_PATHS = 100_000
_MAX_ABSENT_VARIABLES = 1000
_MAX_ENTRIES = 10_000  # of a directory that is renamed, removed or in a command, and of a glob
_MAX_COMMAND_LENGTH = 128 << 10  # of one argument
_MAX_SCRIPT_BYTES = 64 << 10  # of one that is searched for the names of files
_SCRIPTS = ".py", ".sh", ".bash", ".r", ".jl", ".pl", ".rb", ".js"
_RUN_MODULE = re.compile(r"""\bpython[\w.]*['"]?\s+(?:-\w+\s+)*-m\s*(\w[\w.]*)""")
SQLITE_PAGE_BYTES = 512  # divides the size of every database
_COMMANDS = {"subprocess.Popen": 1, "os.system": 0, "os.posix_spawn": 1, "os.spawn": 2}  # with the place of the arguments
_TEMPORARY = "tempfile.mkstemp", "tempfile.mkdtemp"
# The events that change names, with the places of each path and of the descriptor of its directory.
_NAMING = {"os.mkdir": [(0, 2)], "os.rmdir": [(0, 1)], "os.remove": [(0, 1)], "shutil.rmtree": [(0, 1)], "os.symlink": [(1, 2)],
           "os.rename": [(0, 2), (1, 3)], "os.link": [(0, 2), (1, 3)], "os.truncate": [(0, 2)], "os.utime": [(0, 3)]}
_EVENTS = frozenset(["open", "os.listdir", "os.scandir", "sqlite3.connect", *_NAMING, *_COMMANDS, *_TEMPORARY])
# These modules call os.stat for their callers, who learn only what kind of file it is, unless they have called one of these functions.
_PATH_MODULES = frozenset(["os", "genericpath", "posixpath", "ntpath", "pathlib", "pathlib._abc", "pathlib._local", "glob", "shutil"])
_REVEALED = {"getsize": SIZE, **dict.fromkeys(["", "stat", "lstat", "getmtime", "getctime", "getatime"], METADATA)}
_IMPORTERS = "importlib", "pkg_resources", "sheaf_imports"
_SYSTEM = "/dev", "/proc", "/sys", "/etc", "/usr", "/lib", "/run/user", "/System", "/Library"
# Below the home directory: caches, and credentials, which are renewed all the time.
_OF_TOOLS = ".cache", ".aws", ".azure", ".config/gcloud", ".docker", ".kube", ".netrc", ".ssh"
# What tools leave in a directory: Sheaf, Python, Git, the Finder, Jupyter, NFS, Vim and Emacs.
_UNLISTED = re.compile(r"\.sheaf(-.*)?|__pycache__|\.git|\.DS_Store|\.ipynb_checkpoints|\.nfs[0-9a-f]+|\..*\.sw[a-px]|\.#.*")
_CACHED_FUNCTION: Any = type(functools.lru_cache(maxsize=1)(len))
_MAX_ITEM_PARTS = 100  # that are searched for the names of files
# The search for caches: the objects that it visits, the members of a collection that it follows, and those that it compares.
_MAX_VISITED, _MAX_FOLLOWED, _MAX_COMPARED = 500, 16, 256
_COLLECTIONS = dict, list, set, collections.deque


def stamp(path: str | bytes) -> str:
    """Returns the size, the modification time and the inode, which tells apart files that swap names."""
    try:
        info = os.stat(path)
    except OSError:
        return ""
    if stat.S_ISDIR(info.st_mode):
        return "directory"
    # An open SQLite database has its latest changes in another file. Readers leave an empty one.
    log = stamp(os.path.realpath(os.fsdecode(path)) + "-wal") if info.st_size and not info.st_size % SQLITE_PAGE_BYTES else ""
    return f"{info.st_size} {info.st_mtime_ns} {info.st_ino}" + ("" if log.startswith("0 ") else log)


def kind_of(old: str) -> str:
    """Returns the argument of `version` that has given a version."""
    return old[:1] if old[:1] in ABSENT else ""


def _check(path: str, kind: str) -> str:
    try:
        info = os.lstat(path) if kind == LINK else os.stat(path)
        if stat.S_ISLNK(info.st_mode):
            return "link " + ascii(os.readlink(path))
    except OSError:
        return ""
    if kind == TREE:
        return _digest([(part, stamp(path + part)) for part in _below(os.path.realpath(path), listing)])
    if kind == ACCESS:
        return ascii([os.access(path, mode) for mode in (os.R_OK, os.W_OK, os.X_OK)])
    if kind in (SIZE, METADATA) and stat.S_ISREG(info.st_mode):
        return f"{info.st_size}" if kind == SIZE else f"{info.st_size} {info.st_mtime_ns} {info.st_mode}"
    return stat.filemode(info.st_mode)[0]


def _digest(value: object) -> str:
    return hashlib.sha256(value if isinstance(value, bytes) else ascii(value).encode()).hexdigest()[:32]


def listing(path: str) -> list[str]:
    return sorted(name for name in os.listdir(path) if not _UNLISTED.fullmatch(name))


def _resolve_parents(path: str) -> str:
    """Returns a path to the same file that is safe to normalize: link/.. is the parent of the link's target."""
    head, up, tail = (path + "/").rpartition("/../")
    if up and (parent := os.path.realpath(head + up)) != os.path.realpath(os.path.normpath(head + up)):
        return os.path.normpath(f"{parent}/./{tail}")
    return path


def _below(root: str, names: Callable[[str], list[str]] = os.listdir) -> list[str]:
    """Returns what to append to a path for itself and for each thing in it, without following links."""
    found = [""]
    for part in found:  # it grows
        if len(found) < _MAX_ENTRIES and _check(root + part, LINK) == "d":
            with contextlib.suppress(OSError):
                found += [part + os.sep + name for name in names(root + part)[:_MAX_ENTRIES]]
    return found


def version(path: str, kind: str) -> str:
    """It does not open a database: closing that would release the locks of this process."""
    if kind in CHECKS:
        return kind + _check(path, kind)
    live = kind == LIVE
    try:
        if live and os.path.isdir(path):
            return LIVE + (_digest(names) if (names := listing(path)) else "")
        if not live and stat.S_ISREG((info := os.stat(path)).st_mode) and info.st_size <= _MAX_HASHED_BYTES:
            with open(path, "rb", 0) as file:
                return CONTENT + _digest(file.read())
    except OSError:
        pass
    return kind + stamp(path)


def content_key(path: str, inputs: dict[str, str]) -> bytes:
    """Returns a digest of the local copy of a URL, and of its path within its input."""
    names = [f"{name}/{os.path.relpath(path, root)}" for name, root in sorted(inputs.items()) if (path + "/").startswith(root + "/")]
    digest = hashlib.sha256(os.fsencode(names[0] if names else path) + b"\0")
    with open(path, "rb") as file:
        for chunk in iter(lambda: file.read(1 << 20), b""):
            digest.update(chunk)
    return digest.digest()


def _words(arguments: list[str]) -> set[str]:
    """Returns what may be the names of files in the arguments of a process, any of which may be a script for a shell."""
    words: set[str] = set()
    for argument in arguments:
        if len(argument) <= _MAX_COMMAND_LENGTH:
            words.update([argument, argument.partition("=")[2]], re.split(r"""[\s=<>|;&()`'"]+""", argument))
            if re.search(r"""['"\\]""", argument):
                lexer = shlex.shlex(argument, posix=True, punctuation_chars=True)
                lexer.whitespace_split = True
                try:
                    words.update(part for word in lexer for part in (word, word.partition("=")[2]))
                except ValueError:  # it is not for a shell
                    pass
    return {word for word in words if word and "\0" not in word}


@functools.lru_cache(maxsize=64)
def _script_words(path: str, _stamp: str) -> set[str]:
    """Returns the words and the quoted strings of a file, if it is a small script."""
    with contextlib.suppress(OSError), open(path, "rb") as file:
        if os.path.getsize(path) <= _MAX_SCRIPT_BYTES and (path.lower().endswith(_SCRIPTS) or file.read(2) == b"#!"):
            text = os.fsdecode(file.read())
            return {*re.findall(r"[\w./+-]+", text), *re.findall(r"""(?<=['"])[^'"\n\0]+(?=['"])""", text)}
    return set()


def is_derived(name: str, item: object) -> bool:
    """Reports whether a path has a number of an item as a word, or one of its strings without directory and extension."""
    parts = [item]
    for part in parts:  # it grows
        if isinstance(part, (str, os.PathLike)) or type(part) is int and part.bit_length() <= 64:
            stem = os.path.splitext(os.path.basename(str(part)[-255:]))[0]
            if stem and stem in name and re.search(rf"(?<![^\W_])0*{re.escape(stem)}(?![^\W_])", name):
                return True
        else:
            members = part if isinstance(part, (tuple, list, dict)) else vars(part) if type(part).__dictoffset__ else ()
            parts += itertools.islice(members.values() if isinstance(members, dict) else members, _MAX_ITEM_PARTS - len(parts))
    return False


def _is_users(space: dict[str, Any]) -> bool:
    """Judges a module by its variables."""
    path = str(space.get("__file__") or os.__file__)
    return space.get("__name__") == "__main__" or "-packages" not in path and not path.startswith(os.path.dirname(os.__file__) + os.sep)


def _names(code: CodeType) -> list[str]:
    return [*code.co_names, *(name for inner in code.co_consts if isinstance(inner, CodeType) for name in _names(inner))]


def _holders(function: object) -> list[Any]:
    """Returns the collections, variables and caches in which a function may keep something for later calls."""
    import gc
    found: list[Any] = []
    todo: list[Any] = [function]
    seen = {id(function)}
    for value in itertools.islice(todo, _MAX_VISITED):  # it grows
        kind = type(value)
        parts: list[Any] = []
        if kind is FunctionType:
            parts = [*(value.__closure__ or ()), value.__defaults__, value.__kwdefaults__, vars(value)]
            if _is_users(space := value.__globals__):
                found.append(space)
                parts += [space.get(name, sys.modules.get(name)) for name in _names(value.__code__)]
        elif issubclass(kind, (*_COLLECTIONS, tuple)):
            found += [] if issubclass(kind, tuple) else [value]
            parts = list(itertools.islice(dict.values(value) if issubclass(kind, dict) else value, _MAX_FOLLOWED))
        elif kind is _CACHED_FUNCTION:
            parts = [inner := value.__wrapped__]
            if type(inner) is not FunctionType or inner.__globals__.get(inner.__code__.co_name) is not value:  # else it is a place
                found.append(value)
        elif kind.__name__ == "cell" or kind in (functools.partial, MethodType, staticmethod, classmethod, property):
            found += [value] if kind.__name__ == "cell" else []
            parts = gc.get_referents(value)
        elif kind is ModuleType:
            if _is_users(space := vars(value)):
                found.append(space)
                parts = [member for name, member in space.items() if not name.startswith("__")]
        elif (cls := value if issubclass(kind, type) else kind) is SimpleNamespace or issubclass(kind, collections.abc.MutableMapping) \
                or _is_users(getattr(sys.modules.get(cls.__module__), "__dict__", {"__name__": "__main__"})):
            found.append(space := getattr(value, "__dict__", {}))
            parts = [*space.values(), *cls.__mro__]
        for part in parts:
            if id(part) not in seen and not isinstance(part, (str, bytes, int, float, type(None))):
                seen.add(id(part))
                todo.append(part)
    return list({id(holder): holder for holder in found}.values())


def _contents(holder: Any) -> object:
    """Returns what changes when one of `_holders` gets a member."""
    if type(holder) is _CACHED_FUNCTION:  # it counts a miss before the read, so the Watcher compares it between calls
        return None
    try:
        members = holder.values() if hasattr(holder, "values") else holder if isinstance(holder, _COLLECTIONS) else [holder.cell_contents]
        return len(members), *map(id, itertools.islice(members if isinstance(members, set) else reversed(members), _MAX_COMPARED))
    except (RuntimeError, TypeError, ValueError):  # a thread is changing it, it has no order, or the cell is empty
        return None


class _Wrapper:
    """Stands for a function of os. Like that, it does not become a method in a class, and is pickled by its name."""

    def __init__(self, function: Any, note: Callable[[str, Any, bool, FrameType], None]) -> None:
        functools.update_wrapper(self, function)
        self.__module__, self._function, self._note = "os", function, note

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        try:
            path = args[0] if args else kwargs.get("path", 0)
            if not isinstance(path, int) and (kwargs.get("dir_fd") is None or os.path.isabs(path)):
                self._note(self._function.__name__, path, kwargs.get("follow_symlinks", True), sys._getframe(1))
        except (OSError, TypeError, ValueError):  # the function says what is wrong
            pass
        return self._function(*args, **kwargs)

    def __reduce__(self) -> str:
        return str(self._function.__name__)


def _wrap_checks(note: Callable[[str, Any, bool, FrameType], None]) -> None:
    # In Python 3.10 and 3.13, these classes hold the functions since their import.
    holders = [getattr(sys.modules.get(module), cls, None) for module, cls in (("pathlib", "_NormalAccessor"), ("glob", "_StringGlobber"))]
    for name in WRAPPED:
        wrapper = _Wrapper(function := getattr(os, name), note)
        for holder in os, *holders:
            if getattr(holder, name, None) is function:
                setattr(holder, name, wrapper)
        for supported in os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks, os.supports_effective_ids:
            if function in supported:
                supported.add(wrapper)


def _wrap_environment(variables: dict[str, bool]) -> None:
    """From now on adds each variable that is looked up by its name, with whether it was missing, and ENVIRONMENT for a listing."""
    cls: Any = type(os.environ)
    get, iterate = cls.__getitem__, cls.__iter__
    listed: dict[object, object] = {}  # the very strings that iteration has yielded

    def __iter__(self: Any) -> Iterator[Any]:
        variables[ENVIRONMENT] = False
        for name in iterate(self):
            if len(name) > 1:  # shorter ones are shared with the code
                listed[name] = name
            yield name

    def __getitem__(self: Any, name: Any) -> Any:
        try:
            value = get(self, name)
        except KeyError:
            if len(variables) < _MAX_ABSENT_VARIABLES:
                variables.setdefault("$" + os.fsdecode(name), True)
            raise
        if listed.get(name) is not name:
            variables.setdefault("$" + os.fsdecode(name), False)
        return value

    cls.__iter__, cls.__getitem__ = __iter__, __getitem__


class Watcher:
    """Sees what Python opens, lists, checks and writes in this process. Unless it has to `compare`, it looks only for what is absent.

    A call may use what an earlier one has read and kept. It then does not pass the place in the code that has read it. So the files
    of a place are common to all calls as soon as one succeeds without passing it. That includes those of imports and of __init__.
    A function with a cache of functools is a place too, whose files are common after a hit. Where a call reads several files at one
    place, later ones may pass it for only some, so those that are not named after the item are common at once.
    So are all files of a call that, after reading one, changes a collection or a variable that outlasts it.
    The caller exempts the files of items from all that, since each call reads its own, unless one was also loaded at a second place.
    """

    def __init__(self, scratch: str, in_place: bool, compare: bool) -> None:
        self.item = ""  # the file of the present call, which the caller compares anyway
        self._cwd, self._in_place, self._compare = os.path.join(os.getcwd(), ""), in_place, compare
        roots = scratch, sys.prefix, sys.base_prefix, *_SYSTEM, *(os.path.expanduser("~/" + name) for name in _OF_TOOLS)
        self._ignored = [os.path.join(os.path.normpath(root), "") for root in (*roots, os.environ.get("XDG_CACHE_HOME") or scratch)]
        self._version = functools.lru_cache(_MAX_CACHED_VERSIONS)(lambda path, kind, *_: version(path, kind))
        # Of the present call:
        self.value: object = None  # its item
        self._read: dict[tuple[str, str], str] = {}  # the versions, by name and kind
        self._written: dict[str, str] = {}
        self._entries: dict[str, str] = {}  # what was at each name before it tried to create or remove that
        self._exposed: dict[str, str] = {}  # the stamps of the files that it may read or write: the end of the call shows which
        self._prefixes: dict[str, dict[str, str]] = {}  # the words of commands that name nothing, with the result of _beginning
        self._temporary: set[str] = set()
        self._passed: dict[Any, set[tuple[str, str]]] = {}  # the files of each place
        self._before: list[object] | None = None  # the contents of the holders at its first read
        # Of all calls:
        self.function: object = None
        self._holders: list[Any] = []
        self._misses = 0  # of the caches among them
        self._calls = self._readers = 0  # all that have observed something, and those that have read a file
        self.variables: dict[str, bool] = {}  # of the environment, with whether each was missing
        self._places: dict[Any, dict[tuple[str, str], str]] = {}
        self._loaded: set[tuple[str, str]] = set()  # the files that a call has read at two places, and may have kept
        self._common: set[tuple[str, str, bool]] = set()  # with whether it is one of those, and a later call has done without it
        self._unreported: set[tuple[str, str, bool]] = set()
        self._large: set[str] = set()  # the directories that are not searched for prefixes
        self._ever_read: set[int] = set()  # hashes of paths

        def hook(event: str, args: tuple[Any, ...]) -> None:
            if event in _EVENTS:
                try:
                    self._note(event, args, sys._getframe(1))
                except (OSError, TypeError, ValueError):  # it is no path, or the call itself is about to fail
                    pass

        sys.addaudithook(hook)
        _wrap_checks(self._note_check)
        _wrap_environment(self.variables)

    def _name(self, spelled: Any, even_item: bool = False) -> str:
        """Returns the path for the caller, which is relative for a copy, or nothing if it is not the user's."""
        path = os.path.abspath(_resolve_parents(spelled := os.fsdecode(spelled)))
        near = not os.path.isabs(spelled) or path.startswith(self._cwd if self._in_place else os.path.dirname(self._cwd[:-1]) + os.sep)
        if path == self.item and not even_item or "site-packages" in path or "dist-packages" in path or any(
                (path + os.sep).startswith(root) and not (near and self._cwd.startswith(root)) for root in self._ignored):
            return ""
        return os.path.relpath(path, self._cwd) if near and not self._in_place else path

    def _note(self, event: str, args: tuple[Any, ...], caller: FrameType) -> None:
        if event in _COMMANDS:
            if self._compare:
                self._note_command(args[_COMMANDS[event]], os.fsdecode(event == "subprocess.Popen" and args[2] or ""), caller)
            return
        module, spelled, live = str(caller.f_globals.get("__name__")), args[0] or ".", event != "open"
        if module == __name__ or module.startswith(_IMPORTERS) and (live or ".py" in os.path.basename(os.fsdecode(spelled))):
            return
        if event in _TEMPORARY:
            self._temporary.add(self._name(spelled))
        elif event in _NAMING:
            if self._compare:
                self._note_naming(event, args, caller)
        elif event == "open" and module == "tempfile" and os.path.isdir(spelled):  # it passes the directory for the file
            return
        elif event == "open" and args[2] & os.O_RDWR and not args[2] & (os.O_TRUNC | os.O_EXCL) and os.path.isfile(spelled):
            self._expose(spelled, caller)
        elif event == "open" and args[2] & (os.O_WRONLY | os.O_RDWR):
            self._written[self._name(spelled)] = APPENDED if args[2] & os.O_APPEND and not args[2] & os.O_RDWR else REPLACED
        elif event == "sqlite3.connect" and (uri := re.match(rb"file:(?://[^/]*)?([^?#]*)", os.fsencode(spelled))):
            path = re.sub(rb"%([0-9a-fA-F]{2})", lambda escape: bytes([int(escape[1], 16)]), uri[1])
            self._observe(self._name(path), LIVE, caller)
        elif live or args[1] is not None or os.path.isfile(spelled):  # the path of os.open may be relative to a descriptor
            self._observe(self._name(spelled, self._compare and not live), LIVE * live, caller)
            if event in ("os.listdir", "os.scandir"):  # an empty directory has the version of a missing one
                self._observe(self._name(spelled), EXISTS, caller)

    def _note_naming(self, event: str, args: tuple[Any, ...], caller: FrameType) -> None:
        paths = []
        for at, directory in _NAMING[event]:
            path, descriptor = os.fsdecode(args[at]), args[directory] if directory < len(args) else None
            if descriptor is not None and descriptor >= 0 and not os.path.isabs(path):
                path = os.path.join(os.readlink(f"/proc/self/fd/{descriptor}"), path)
            paths.append(os.path.normpath(_resolve_parents(path)))
        if event == "os.link":
            self._observe(self._name(paths.pop(0)), "", caller)
        for part in _below(paths[0]) if event in ("os.rename", "shutil.rmtree") and self._name(paths[-1]) + self._name(paths[0]) else [""]:
            for path in paths:
                if (name := self._name(path + part)) and name not in self._entries:
                    self._entries[name] = version(path + part, LINK)
            if event == "os.link" or event in ("os.rename", "os.truncate", "os.utime") and _check(paths[0] + part, LINK) == "-":
                self._written[self._name(paths[-1] + part)] = REPLACED

    def _note_command(self, command: Any, cwd: str, caller: FrameType) -> None:
        """It does not parse the shell's language: a word counts in each directory that a `cd` names."""
        arguments = list(map(os.fsdecode, [command] if isinstance(command, (str, bytes, os.PathLike)) else command))
        text, directories = " ".join(arguments)[:_MAX_COMMAND_LENGTH], [cwd]
        targets = [target.strip("'\"") for target in re.findall(r"""\bcd\s+('[^']*'|"[^"]*"|[^\s;&|)]+)""", text)]
        for target in targets:
            directories += filter(os.path.isdir, dict.fromkeys(os.path.join(base, target) for base in (cwd, directories[-1])))
        logs = re.findall(r">>\s*([^\s;&|)]+)", text)
        names = functools.cache(self._names_in)
        modules = {file for module in _RUN_MODULE.findall(text) for end in (".py", os.sep + "__main__.py") for base in directories
                   if os.path.isfile(os.path.join(base, file := module.replace(".", os.sep) + end))}
        for directory, word in itertools.product(directories, _words(arguments).difference(targets) | modules):
            parent, pattern = os.path.split(path := os.path.join(directory, word))
            if word in logs and text.count(word) == logs.count(word):
                self._written.setdefault(self._name(path), APPENDED)
                continue
            self._expose(path, caller)
            if os.path.isfile(path) and self._name(path, True):
                for inner in filter(os.path.isfile, (os.path.join(directory, part) for part in _script_words(path, stamp(path)))):
                    self._expose(inner, caller)
            if (os.sep in word or is_derived(word, self.value)) and not os.path.lexists(path) and (name := self._name(path)):
                self._prefixes.setdefault(name, self._beginning(name, names))
            if re.search(r"[*?[]", pattern) and os.path.isdir(parent or "."):
                with contextlib.suppress(OSError):
                    if (matches := fnmatch.filter(listing(parent or "."), pattern)) or os.sep in word:  # else it is hardly a glob
                        self._observe(self._name(parent or "."), LIVE, caller)
                    for match in matches[:_MAX_ENTRIES]:
                        self._expose(os.path.join(parent, match), caller)

    def _names_in(self, directory: str) -> list[str]:
        with contextlib.suppress(OSError):
            if directory not in self._large and len(names := os.listdir(directory)) <= _MAX_ENTRIES:
                return names
            self._large.add(directory)
        return []

    def _beginning(self, word: str, names: Callable[[str], list[str]]) -> dict[str, str]:
        """Returns the stamps of what begins with a word, up to a pattern such as %04d. If it can, it leaves out a1-1 and ab-1 for a."""
        parent, prefix = os.path.split(word)
        prefix, pattern, _ = prefix.partition("%")
        found = [name for name in names(os.path.join(self._cwd, parent)) if name.startswith(prefix) and not _UNLISTED.fullmatch(name)]
        if prefix[-1:].isalnum() and not pattern:
            found = [name for name in found if not name[len(prefix):][:1].isalnum()] or [
                name for name in found if not name[len(prefix) - 1:][:2].isdigit()]
        paths = {os.path.join(parent, name): os.path.join(self._cwd, parent, name) for name in found}
        return {name: stamp(path) for name, path in paths.items() if self._name(path)}

    def _note_check(self, function: str, spelled: Any, follows: bool, caller: FrameType) -> None:
        entry = ""  # the function of the standard library that was called
        while caller.f_back and caller.f_globals.get("__name__") in _PATH_MODULES:
            entry, caller = caller.f_code.co_name, caller.f_back
        module = str(caller.f_globals.get("__name__"))
        if module in (__name__, "linecache", "tempfile") or module.startswith(_IMPORTERS) or entry in ("makedirs", "mkdir"):
            return
        if not spelled or self._cwd.startswith(os.path.join(os.path.abspath(os.fsdecode(spelled)), "")):  # these always exist
            return
        name, follows = self._name(spelled), follows and function in ("stat", "access")
        if not follows:
            self._observe(name, LINK, caller)
        if function == "access":
            self._observe(name, ACCESS, caller)
        elif follows or function != "readlink" and entry in _REVEALED:
            self._observe(name, _REVEALED.get(entry, EXISTS), caller)

    def _expose(self, spelled: Any, caller: FrameType) -> None:
        if os.path.isdir(spelled):  # those that hold the project or a temporary directory change all the time
            if not any(root.startswith(os.path.join(os.path.abspath(spelled), "")) for root in (self._cwd, *self._ignored)):
                self._observe(self._name(spelled), TREE, caller)
        elif (name := self._name(spelled)) and self._exposed.setdefault(name, stamp(spelled)):
            self._observe(name, "", caller)

    def _observe(self, name: str, kind: str, caller: FrameType) -> None:
        if not name:
            return
        if (key := (name, kind)) not in self._read and (path := os.path.normpath(os.path.join(self._cwd, name))) != self.item:
            try:
                info = os.lstat(path) if kind == LINK else os.stat(path)
            except OSError:
                self._read[key] = kind
            else:
                if kind == LIVE or self._compare:
                    state = () if kind == TREE else (info.st_size, info.st_mtime_ns, info.st_ino)
                    self._read[key] = version(path, kind) if kind in CHECKS and state else self._version(path, kind, *state)
        if self._compare:
            if self._before is None and self.function is not None and kind not in CHECKS:
                self._before, self._readers = [], self._readers + 1
                if not self._readers & (self._readers - 1):  # ever more rarely, since calls mostly create their caches early
                    with contextlib.suppress(Exception):  # objects of the user may raise anything
                        self._holders = _holders(self.function)
                self._before = list(map(_contents, self._holders))
            place = []
            frame: FrameType | None = caller
            while frame:
                place.append((frame.f_code.co_name, frame.f_lineno))
                if type(cache := frame.f_globals.get(frame.f_code.co_name)) is _CACHED_FUNCTION:
                    self._passed.setdefault(cache, set()).add(key)
                frame = frame.f_back
            self._passed.setdefault(tuple(place), set()).add(key)

    def begin_batch(self) -> None:
        # What the imports and __init__ have written is the output of no item.
        self._written = dict.fromkeys([*self._written.copy(), *self._entries.copy()], AT_START)
        self._entries = {}
        self._ignored += [os.path.join(os.path.normpath(os.path.join(self._cwd, name)), "") for name in self._temporary.copy() if name]
        self._temporary = set()
        if len(self._common) <= _MAX_REPEATED:
            self._unreported = set(self._common)

    def report(self, succeeded: bool) -> bytes:
        """Ends a call. The pickle has the pairs of path and version that it has observed, common ones, the paths that other calls have
        observed and this one has changed, its outputs with how it has written them, the pairs of the names that it has tried
        to create or remove, and all names that it has changed.
        """
        if not (self._read or self._written or self._entries or self._exposed or self._passed or self._places or self._unreported):
            return b""
        # Threads may still add to the dictionaries.
        read, written, exposed, passed = self._read.copy(), self._written.copy(), self._exposed.copy(), self._passed
        entries, self._entries = self._entries.copy(), {}
        temporary = tuple(name + os.sep for name in self._temporary.copy() if name)
        self._read, self._written, self._exposed, self._temporary, self._passed = {}, {}, {}, set(), {}
        if prefixes := self._prefixes.copy():
            self._prefixes, names = {}, functools.cache(self._names_in)
            exposed = {name: stamps.get(name, "") for word, stamps in prefixes.items() if not os.path.lexists(os.path.join(self._cwd, word))
                       for name in self._beginning(word, names)} | exposed
        for name, old in exposed.items():
            if stamp(os.path.join(self._cwd, name)) != old:
                written.setdefault(name, REPLACED)
        # What has appeared or vanished meanwhile is the work of a library or a child process.
        made = {name for name, old in entries.items() if version(os.path.join(self._cwd, name), LINK) != old}
        for (name, kind), old in read.items():
            if old != LIVE and (old != kind) != (os.path.lexists if kind == LINK else os.path.exists)(os.path.join(self._cwd, name)):
                made.add(name)
                if old == kind and name not in entries:
                    written.setdefault(name, APPENDED)
        made = {name for name in (*made, *written) if name and not (name + os.sep).startswith(temporary)}
        own = {key: old for key, old in read.items() if not (key[0] + os.sep).startswith(temporary)}
        before, self._before = self._before, None
        misses, self._misses = self._misses, sum(cache.cache_info().misses for cache in self._holders if type(cache) is _CACHED_FUNCTION)
        keeps = before is not None and (misses != self._misses or before != list(map(_contents, self._holders)))
        shared = {(name, old, False) for (name, kind), old in own.items() if keeps and kind not in CHECKS}
        observed = [(name, old) for (name, _), old in own.items() if self._compare or name not in made]
        if keeps or not self._calls or _CACHED_FUNCTION in map(type, passed.copy()):  # the first call includes __init__
            counts = collections.Counter(key for place, keys in passed.copy().items() if type(place) is tuple for key in keys.copy())
            if len(self._loaded) < _MAX_REMEMBERED_PATHS:
                self._loaded.update(key for key, count in counts.items() if count > 1 and not key[1] and key[0] not in made)
            if self.item and (key := (self._name(self.item, True), "")) in counts:
                own[key] = version(self.item, "")
        self._calls += 1
        for place, keys in passed.copy().items():
            if len(kept := self._places.setdefault(place, {})) < _MAX_FILES_OF_A_PLACE:
                kept.update((key, own[key]) for key in keys.copy() if key in own)
            if len(files := [key for key in keys.copy() if key in own and key[1] not in CHECKS]) > 1:
                shared.update((key[0], own[key], False) for key in files if not is_derived(key[0].removeprefix(self._cwd), self.value))
        for place in list(self._places):
            if succeeded and place not in passed or type(place) is _CACHED_FUNCTION and place.cache_info().hits:
                shared.update((key[0], old, key in self._loaded) for key, old in self._places.pop(place).items())
        self._unreported |= shared - self._common
        self._common |= shared
        common, self._unreported = self._unreported, set()
        changed = [name for name in made if hash(name) in self._ever_read]
        if self._compare and len(self._ever_read) < _MAX_REMEMBERED_PATHS:
            self._ever_read.update(hash(name) for name, _ in own)
        outputs = [(name, how) for name, how in written.items() if self._compare and name in made and how != AT_START
                   and os.path.isfile(os.path.join(self._cwd, name))]
        entries = {name: LINK for name in made if written.get(name) != AT_START} | entries
        for name, how in outputs:
            del entries[name]
        tried = [(name, old) for name, old in entries.items() if self._compare and not (name + os.sep).startswith(temporary)]
        parts = observed, list(common), changed, outputs, tried, list(made) if self._compare else []
        return pickle.dumps(parts) if any(parts) else b""
