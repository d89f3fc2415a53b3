"""What the top level of the script does to packages. Workers do not run it."""

import ast
import functools
import re
import sys
import threading
from collections.abc import Iterator
from typing import Any, NamedTuple

from ._imports import is_installed

_CONFIGURES = re.compile(r"(set|use|configure|enable|disable|register)($|_|[A-Z])|(update|rc|setlocale|setdefaulttimeout|seterrcall)$")
# These travel in other ways, or concern only this process.
_EXEMPT = re.compile(r"(sys|os|sheaf|multiprocessing|tqdm|numpy\.(seterr|set_printoptions)|pandas\.(options|set_option)"
                     r"|sklearn\.set_config|torch\.(set_default_dtype|multiprocessing))\b")
_STANDARD_CALLS = "locale", "socket"  # the others, such as atexit.register, are not meant for workers
# Calls that change a table of a package, also of the standard library. The methods are those of lists, sets and dictionaries.
_EDITS_TABLE = re.compile(r"mimetypes\.(add_type|init)$"
                          r"|(?!warnings\.)\w+\..+\.(append|extend|insert|remove|add|discard|update|setdefault)$")


class Statement(NamedTuple):
    line: int
    text: str
    variable: str  # that an import has bound
    origin: str  # its full name
    steps: list[tuple[bool, Any]]  # from there: whether it is an item, and the key or the attribute
    assigns: bool  # and so can be copied


def call_names(text: str) -> set[str]:
    """Returns the names that a function has if it makes the same call. Any function may append to something."""
    *owners, name = text.split(".")
    return {name, *owners[-1:]} if any(hasattr(kind, name) for kind in (list, set, dict)) else {name}


def current_line() -> int:
    """Returns the line that the top level has reached."""
    frame, line = sys._current_frames().get(threading.main_thread().ident or 0), sys.maxsize
    while frame:
        if frame.f_globals is vars(sys.modules["__main__"]) and frame.f_code.co_name == "<module>":
            line = frame.f_lineno
        frame = frame.f_back
    return line


@functools.lru_cache(maxsize=1)
def statements(path: str) -> list[Statement]:
    """Returns the assignments to what the script imports, and the calls that look like configuration."""
    try:
        with open(path, "rb") as file:
            nodes = [] if is_installed(path) else list(_top_level(ast.parse(file.read())))
    except (OSError, SyntaxError, ValueError):  # a notebook, or an archive
        return []
    origins: dict[str, str] = {}
    found: list[Statement | None] = []
    for node in nodes:
        if isinstance(node, ast.Import):
            origins.update((alias.asname, alias.name) if alias.asname else (top := alias.name.partition(".")[0], top)
                           for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            origins.update((alias.asname or alias.name, f"{node.module}.{alias.name}") for alias in node.names)
        elif isinstance(node, (ast.Assign, ast.AugAssign, ast.AnnAssign)):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            found += [_statement(part, origins, True) for target in targets for part in getattr(target, "elts", [target])
                      if not isinstance(part, ast.Name)]
        else:
            calls = [node.value] if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call) else getattr(node, "decorator_list", [])
            for call in calls:
                while isinstance(call, ast.Call):
                    call = call.func
                found.append(_statement(call, origins, False))
    return list(filter(None, found))


def _top_level(node: ast.AST) -> Iterator[ast.AST]:
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):
            yield child
            if not isinstance(child, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
                yield from _top_level(child)


def _statement(target: ast.expr, origins: dict[str, str], assigns: bool) -> Statement | None:
    node: Any = target
    copied = assigns
    steps: list[tuple[bool, Any]] = []
    while isinstance(node, (ast.Attribute, ast.Subscript)):
        if isinstance(node, ast.Attribute):
            steps.insert(0, (False, node.attr))
        elif isinstance(key := node.slice, ast.Constant):
            steps.insert(0, (True, key.value))
        else:  # the key is computed
            copied = False
        node = node.value
    if not isinstance(node, ast.Name) or node.id not in origins:
        return None
    names = [*origins[node.id].split("."), *(name for item, name in steps if not item)]
    standard = names[0] in sys.stdlib_module_names and names[0] not in _STANDARD_CALLS
    configures = _EDITS_TABLE.match(full := ".".join(names)) or not standard and _CONFIGURES.match(names[-1])
    if _EXEMPT.match(full) or not assigns and not configures:
        return None
    return Statement(target.lineno, ast.unparse(target), node.id, origins[node.id], steps, copied)
