"""What the script, the cells of a notebook and the user's modules assign to packages. Workers repeat only the imports."""

import ast
import contextlib
import functools
import os
import re
import sys
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from ._installed import is_installed

# Parsing this much takes about half a second, once. More is most likely a library that is installed in editable mode.
_MAX_SOURCE_BYTES = 1 << 20
# These travel in other ways, or concern only this process.
_EXEMPT = re.compile(r"(sys|os|sheaf|multiprocessing|tqdm|numpy\.(seterr|set_printoptions)|pandas\.(options|(re)?set_option)"
                     r"|sklearn\.set_config|torch\.(set_default_dtype|multiprocessing)|csv\.field_size_limit|locale\.setlocale)\b")
_FUNCTIONS = ast.FunctionDef, ast.AsyncFunctionDef
_MAIN, _TOP = "__main__", "<module>"
# The origin and the steps of a Statement. A computed key is an Ellipsis.
_Path = tuple[str, list[tuple[bool, Any]]]


class _Block:
    """The body of a function, or the top level of a file or a cell."""

    def __init__(self, module: str, file: str, node: Any) -> None:
        self.module, self.file, self.node, self.name = module, file, node, getattr(node, "name", _TOP)
        self.nodes = list(self._descend(node))

    def _descend(self, node: ast.AST) -> Iterator[ast.AST]:
        for child in ast.iter_child_nodes(node):
            guard = isinstance(child, ast.If) and self.module != _MAIN and ast.unparse(child.test) == "__name__ == '__main__'"
            if not isinstance(child, ast.expr) and not guard:
                yield child
                if not isinstance(child, _FUNCTIONS):
                    yield from self._descend(child)


class Statement(NamedTuple):
    """An assignment to a part of a package."""

    block: _Block
    line: int
    text: str
    origin: str  # the full name of the variable, which an import has bound
    steps: list[tuple[bool, Any]]  # from there: whether it is an item, and the key or the attribute

    def importer(self) -> str:
        """Returns the module whose import runs it, or nothing."""
        return self.block.module if self.block.name == _TOP and self.block.module != _MAIN else ""


def statements(modules: Iterable[str]) -> list[Statement]:
    """Returns the assignments to packages in the script or notebook, and in some modules."""
    files: list[tuple[str, str, str | bytes]] = []
    left = _MAX_SOURCE_BYTES
    for name in _MAIN, *sorted(modules, key=lambda name: name.count(".")):
        with contextlib.suppress(OSError, KeyError):  # a notebook, or an archive
            path = object.__getattribute__(sys.modules[name], "__dict__")["__file__"] or ""
            is_source = not is_installed(path) if name == _MAIN else path.endswith(".py")
            if not is_source or not os.path.isfile(path):
                continue
            info = os.stat(path)
            if info.st_size <= left:
                left -= info.st_size
                files.append((name, path, _read(path, info.st_size, info.st_mtime_ns)))
    cells = vars(sys.modules[_MAIN]).get("_ih")  # of IPython
    files += [(_MAIN, f"In[{number}]", cell) for number, cell in enumerate(cells if isinstance(cells, list) else ())]
    return _statements(tuple(files))


@functools.lru_cache(maxsize=1)
def _statements(files: tuple[tuple[str, str, str | bytes], ...]) -> list[Statement]:
    blocks = [block for file in files for block in _parse(*file) if block.nodes]
    origins = _origins(blocks)
    own = {module.partition(".")[0] for module in origins}
    return [statement for statement in _find(blocks, origins) if statement.origin.partition(".")[0] not in own]


def _origins(blocks: list[_Block]) -> dict[str, dict[str, str]]:
    """Returns, by module, the full names of what it imports."""
    by_module: dict[str, dict[str, str]] = {}
    for block in blocks:
        origins = by_module.setdefault(block.module, {})
        for node in block.nodes:
            if isinstance(node, ast.Import):
                for alias in node.names:
                    top = alias.name.partition(".")[0]  # `import a.b` binds a
                    origins[alias.asname or top] = alias.name if alias.asname else top
            elif isinstance(node, ast.ImportFrom):
                package = block.module if node.level else node.module  # of a relative one, only the first part matters
                origins.update((alias.asname or alias.name, f"{package}.{alias.name}") for alias in node.names)
    return by_module


def _find(blocks: list[_Block], origins: dict[str, dict[str, str]]) -> Iterator[Statement]:
    """A variable stands for a part of a package from `rc = plt.rcParams` until it gets another value."""
    tops: dict[str, dict[str, _Path]] = {module: {name: (full, []) for name, full in names.items()} for module, names in origins.items()}
    for block in blocks:
        scope = tops[block.module] if block.name == _TOP else tops[block.module].copy()
        for node in block.nodes:
            for target in _targets(node):
                if not isinstance(target, ast.Name):
                    if statement := _statement(block, target, scope):
                        yield statement
                elif target.id not in origins[block.module]:
                    path = _path(node.value, scope) if isinstance(node, (ast.Assign, ast.AnnAssign)) else None
                    scope.pop(target.id, None)
                    if path and (True, ...) not in path[1] and target in getattr(node, "targets", [target]):
                        scope[target.id] = path


@functools.lru_cache(maxsize=1024)
def _read(path: str, *version: int) -> bytes:
    with open(path, "rb") as file:
        return file.read()


@functools.lru_cache(maxsize=4096)
def _parse(module: str, file: str, text: str | bytes) -> list[_Block]:
    try:
        blocks = [_Block(module, file, ast.parse(text, file))]
        for block in blocks:  # the loop appends the functions of each block
            blocks += [_Block(module, file, node) for node in block.nodes if isinstance(node, _FUNCTIONS)]
    except (SyntaxError, ValueError, RecursionError):
        return []
    return blocks


def _targets(node: Any) -> Iterator[ast.expr]:
    """Returns what a statement assigns to."""
    call = getattr(node, "value", None)
    if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "setattr" and len(call.args) == 3:
        owner, key, _ = call.args
        if isinstance(key, ast.Constant) and isinstance(key.value, str):
            yield ast.copy_location(ast.Attribute(owner, key.value), call)
    if isinstance(node, ast.arg):
        yield ast.Name(node.arg)
    elif isinstance(node, (ast.Assign, ast.AugAssign, ast.AnnAssign, ast.For, ast.withitem)):
        for whole in getattr(node, "targets", None) or [getattr(node, "target", None) or getattr(node, "optional_vars")]:
            yield from (part for part in getattr(whole, "elts", [whole]) if part)


def _path(node: ast.expr | None, scope: dict[str, _Path]) -> _Path | None:
    if not isinstance(node, (ast.Attribute, ast.Subscript)):
        return scope.get(node.id) if isinstance(node, ast.Name) else None
    path = _path(node.value, scope)
    if not path:
        return None
    origin, steps = path
    if isinstance(node, ast.Attribute):
        return origin, [*steps, (False, node.attr)]
    key = node.slice.value if type(node.slice) is ast.Constant else ...
    return origin, [*steps, (True, key)]


def _statement(block: _Block, target: ast.expr, scope: dict[str, _Path]) -> Statement | None:
    if not (path := _path(target, scope)):
        return None
    origin, steps = path
    if (True, ...) in steps or _EXEMPT.match(".".join([origin, *(name for item, name in steps if not item)])):
        return None
    return Statement(block, target.lineno, ast.unparse(target), origin, steps)
