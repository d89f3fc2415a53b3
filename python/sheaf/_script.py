"""What the script, the cells of a notebook and the user's modules do to packages. Workers repeat only the imports."""

import ast
import contextlib
import functools
import os
import re
import sys
import threading
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from ._imports import is_installed

# Parsing this much takes about half a second, once. More is most likely a library that is installed in editable mode.
_MAX_SOURCE_BYTES = 1 << 20
# A call whose result is discarded may be a setting, unless it is known to be none. These names count even among actions.
_CONFIGURES = re.compile(r"(set|use|configure|enable|disable|register|switch)($|_|[A-Z])|(update|rc|rcdefaults|seterrcall|setbufsize)$")
_ACTION = re.compile(r"(im|safe_)?(p?print|write|save|show|plot|draw|dump|display|export|(down|up)load|assert|check|validate)"
                     r"|raise|to_|run|exit"
                     r"|(log(_(metric|param|artifact)s?)?|debug|info|warn(ing)?|error|exception|critical|success|s?echo|sleep|wait|main"
                     r"|mkdir|remove|copy|move|open|close|flush|loads?|load_dotenv|urlretrieve|get|post|put|clear_output|empty_cache)$")
_MODULES_OF_ACTIONS = re.compile(r"(numpy|pandas|matplotlib\.pyplot|pylab|seaborn|cv2|torch\.nn|sklearn\.(metrics|tree))\.")
# These travel in other ways, or concern only this process.
_EXEMPT = re.compile(r"(sys|os|sheaf|multiprocessing|tqdm|numpy\.(seterr|set_printoptions)|pandas\.(options|(re)?set_option)"
                     r"|sklearn\.set_config|torch\.(set_default_dtype|multiprocessing)|csv\.field_size_limit|locale\.setlocale)\b")
_EXEMPT_CALLS = re.compile(r"(asyncio|atexit|bisect|concurrent|decimal\.setcontext|faulthandler|gc|heapq|importlib|logging|pathlib|random"
                           r"|shutil|signal|subprocess|threading|time|traceback|tracemalloc|warnings)\b")
_SEEDS = "random.seed", "numpy.random.seed"  # of the generators that each worker seeds anew
# What `with` enters may be a setting, unless it is copied or a resource. So is what `as` names, unless it looks like a setting.
_COPIED_CONTEXTS = re.compile(r"numpy\.(errstate|printoptions)|pandas\.option_context|sklearn\.config_context|decimal\.localcontext")
_RESOURCES = re.compile(r"(contextlib|tempfile|filelock|rich|socket)\.|.*(open|connect(ion)?|lock|semaphore|file|pool|executor|session"
                        r"|client|cluster|writer|progress_?bar|timer|profiler?|start_run)$", re.IGNORECASE)
_SETTING_CONTEXTS = re.compile(r".*\.\w*(context|config|state|options|mode|limits)\w*$", re.IGNORECASE)
# Calls that change a table of a package. The methods are those of lists, sets and dictionaries.
_EDITS_TABLE = re.compile(r"\w+\..+\.(append|extend|insert|remove|add|discard|update|setdefault)$")
_FUNCTIONS = ast.FunctionDef, ast.AsyncFunctionDef
_MAIN, _TOP = "__main__", "<module>"
# What a call may run: a name, and the module that defines it or else one of these.
_Callee = tuple[str, str]
_IMPORTED, _METHOD = "*", "."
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

    @functools.cached_property
    def calls(self) -> list[ast.Call]:
        found, todo = [], [child for node in self.nodes for child in ast.iter_child_nodes(node) if isinstance(child, ast.expr)]
        while todo:
            if isinstance(node := todo.pop(), ast.Call):
                found.append(node)
            if not isinstance(node, ast.Lambda):
                todo += ast.iter_child_nodes(node)  # type: ignore[arg-type]
        return found


class Statement(NamedTuple):
    block: _Block
    line: int
    text: str
    origin: str  # the full name of the variable, which an import has bound
    steps: list[tuple[bool, Any]]  # from there: whether it is an item, and the key or the attribute
    assigns: bool  # and so can be copied
    names: set[str]  # that a function has if it does the same
    end: int = 0  # the last line of a `with`, whose effect ends there

    def is_seed(self) -> bool:
        return not self.assigns and ".".join([self.origin, *(str(name) for _, name in self.steps)]) in _SEEDS


class _Program:
    def __init__(self, files: Iterable[tuple[str, str, str | bytes]]) -> None:
        self.blocks = [block for file in files for block in _parse(*file)]
        self._origins: defaultdict[str, dict[str, str]] = defaultdict(dict)  # by module, the full names of what it imports
        self._callees: defaultdict[_Callee, list[_Block | _Callee]] = defaultdict(list)
        self._modules = {block.module.rpartition(".")[2] for block in self.blocks}
        by_node, methods = {block.node: block for block in self.blocks}, set[ast.AST]()
        for block, node in ((block, node) for block in self.blocks for node in block.nodes):
            origins = self._origins[block.module]
            runs: list[_Block | _Callee] = []
            if isinstance(node, ast.Import):
                origins.update((alias.asname, alias.name) if alias.asname else (top := alias.name.partition(".")[0], top)
                               for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                package = block.module if node.level else node.module  # of a relative one, only the first part matters
                origins.update((alias.asname or alias.name, f"{package}.{alias.name}") for alias in node.names)
            elif isinstance(node, ast.ClassDef):
                methods.update(node.body)
                runs += [by_node[part] for part in node.body if isinstance(part, _FUNCTIONS) and part.name == "__init__"]
                runs += [self._callee(block.module, base) for base in node.bases]
            elif isinstance(node, _FUNCTIONS) and node.name != "__init__":
                runs.append(by_node[node])
            if runs:
                for scope in [_METHOD] if node in methods else [_MAIN] if block.module == _MAIN else [block.module, _IMPORTED]:
                    self._callees[scope, getattr(node, "name")] += runs
        own = {module.partition(".")[0] for module in self._origins}
        self.statements = [statement for statement in self._find() if statement and statement.origin.partition(".")[0] not in own]

    def _find(self) -> Iterator[Statement | None]:
        """A variable stands for a part of a package from `rc = plt.rcParams` until it gets another value."""
        tops: dict[str, dict[str, _Path]] = {module: {name: (full, []) for name, full in origins.items()}
                                             for module, origins in self._origins.items()}
        for block in filter(lambda block: block.nodes, self.blocks):
            scope = tops[block.module] if block.name == _TOP else tops[block.module].copy()
            for node in block.nodes:
                for target, assigns in _targets(node):
                    if not assigns or not isinstance(target, ast.Name):
                        yield _statement(block, target, scope, assigns, node)
                    elif target.id not in self._origins[block.module]:
                        path = _path(node.value, scope) if isinstance(node, (ast.Assign, ast.AnnAssign)) else None
                        scope.pop(target.id, None)
                        if path and (True, ...) not in path[1] and target in getattr(node, "targets", [target]):
                            scope[target.id] = path

    def _callee(self, module: str, node: ast.expr) -> _Callee:
        def name(node: ast.expr) -> str:
            full = self._origins[module].get(node.id, node.id) if isinstance(node, ast.Name) else getattr(node, "attr", "")
            return str(full).rpartition(".")[2]

        if isinstance(node, ast.Attribute):
            return _IMPORTED if name(node.value) in self._modules else _METHOD, node.attr
        return (module, node.id) if isinstance(node, ast.Name) and (module, node.id) in self._callees else (_IMPORTED, name(node))

    def reach(self, roots: Iterable[_Block], lines: dict[_Block, int]) -> set[_Block | _Callee]:
        """Returns the blocks with those that they call. Running ones count up to their lines."""
        reached: set[_Block | _Callee] = set()
        todo: list[_Block | _Callee] = list(roots)
        while todo:
            if (step := todo.pop()) not in reached:
                reached.add(step)
                if isinstance(step, _Block):
                    todo += [self._callee(step.module, call.func) for call in step.calls if call.lineno <= lines.get(step, call.lineno)]
                else:
                    todo += self._callees.get(step, ())
        return reached


def statements(modules: Iterable[str]) -> list[tuple[Statement, tuple[str, ...] | None]]:
    """Returns the assignments to packages, and the calls that may be settings.

    Each comes with None if nothing shows that it has run, or else with the modules whose import runs it, if nothing else does.
    """
    files: list[tuple[str, str, str | bytes]] = []
    left = _MAX_SOURCE_BYTES
    for name in _MAIN, *sorted(modules, key=lambda name: name.count(".")):
        with contextlib.suppress(OSError, KeyError):  # a notebook, or an archive
            path = object.__getattribute__(sys.modules[name], "__dict__")["__file__"] or ""
            if path.endswith(".py") if name != _MAIN else not is_installed(path):
                if (info := os.stat(path)).st_size <= left and os.path.isfile(path):
                    left -= info.st_size
                    files.append((name, path, _read(path, info.st_size, info.st_mtime_ns)))
    cells = vars(sys.modules[_MAIN]).get("_ih")  # of IPython
    files += [(_MAIN, f"In[{number}]", cell) for number, cell in enumerate(cells if isinstance(cells, list) else ())]
    if not (program := _program(tuple(files))).statements:
        return []
    running = []
    for frame in sys._current_frames().get(threading.main_thread().ident or 0), sys._getframe():
        while frame:
            name = str(frame.f_globals.get("__name__"))
            if name != _MAIN or frame.f_globals is vars(sys.modules[_MAIN]):  # the launcher of a notebook has that name too
                running.append((name, frame.f_code.co_name, frame.f_lineno or 0))
            frame = frame.f_back
    return _progress(program, tuple(running))


_program = functools.lru_cache(maxsize=1)(_Program)


@functools.lru_cache(maxsize=16)
def _progress(program: _Program, running: tuple[tuple[str, str, int], ...]) -> list[tuple[Statement, tuple[str, ...] | None]]:
    tops = [block for block in program.blocks if block.name == _TOP]
    last = {block.module: block for block in tops}  # the earlier cells have ended
    lines = {block: line for module, name, line in running for block in program.blocks if (block.module, block.name) == (module, name)
             and (block is last[module] or name != _TOP and block.node.lineno <= line <= block.node.end_lineno)}
    by_script = program.reach([*lines, *(block for block in tops if block.module == _MAIN)], lines)
    by_import = {block.module: program.reach([block], lines) for block in tops if block.module != _MAIN}

    def runners(statement: Statement) -> tuple[str, ...] | None:
        if statement.end and not statement.line <= lines.get(statement.block, 0) <= statement.end:
            return None
        if statement.line > lines.get(statement.block, statement.line):
            return None
        return () if statement.block in by_script else tuple(name for name in by_import if statement.block in by_import[name]) or None

    return [(statement, runners(statement)) for statement in program.statements]


@functools.lru_cache(maxsize=1024)
def _read(path: str, *version: int) -> bytes:
    with open(path, "rb") as file:
        return file.read()


@functools.lru_cache(maxsize=4096)
def _parse(module: str, file: str, text: str | bytes) -> list[_Block]:
    try:
        blocks = [_Block(module, file, ast.parse(text, file))]
        for block in blocks:  # it grows
            blocks += [_Block(module, file, node) for node in block.nodes if isinstance(node, _FUNCTIONS)]
    except (SyntaxError, ValueError, RecursionError):
        return []
    return blocks


def _targets(node: Any) -> Iterator[tuple[ast.expr, bool]]:
    """Returns what a statement calls, with False, and what it assigns to, with True."""
    if isinstance(node, ast.With):
        yield from ((item.context_expr.func, False) for item in node.items if isinstance(item.context_expr, ast.Call))
    for call in [node.value] if isinstance(getattr(node, "value", None), ast.Call) else getattr(node, "decorator_list", []):
        if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "setattr" and len(call.args) == 3:
            owner, key, _ = call.args
            named = isinstance(key, ast.Constant) and isinstance(key.value, str)
            target = ast.Attribute(owner, getattr(key, "value")) if named else ast.Subscript(ast.Attribute(owner, "__dict__"), key)
            yield ast.copy_location(target, call), True
        while isinstance(call, ast.Call):
            call = call.func
        yield call, False
    if isinstance(node, ast.arg):
        yield ast.Name(node.arg), True
    elif isinstance(node, (ast.Assign, ast.AugAssign, ast.AnnAssign, ast.For, ast.withitem)):
        for whole in getattr(node, "targets", None) or [getattr(node, "target", None) or getattr(node, "optional_vars")]:
            yield from ((part, True) for part in getattr(whole, "elts", [whole]) if part)


def _may_configure(full: str, target: ast.expr, parent: ast.AST) -> bool:
    """Judges a call by its full name. One whose result is used, as that of a decorator is, must look like a setting."""
    name = full.rpartition(".")[2]
    if full in _SEEDS or _EXEMPT_CALLS.match(full):
        return full in _SEEDS
    if isinstance(parent, ast.With):
        named = any(item.optional_vars and getattr(item.context_expr, "func", None) is target for item in parent.items)
        return not (_COPIED_CONTEXTS.match(full) or _RESOURCES.match(full) or named and not _SETTING_CONTEXTS.match(full))
    if not isinstance(parent, ast.Expr) and (hasattr(parent, "value") or not _EDITS_TABLE.match(full)):
        return bool(_CONFIGURES.match(name)) and name not in ("update", "switch")
    return bool(_CONFIGURES.match(name) or _EDITS_TABLE.match(full) or not _ACTION.match(name) and not _MODULES_OF_ACTIONS.match(full))


def _path(node: ast.expr | None, scope: dict[str, _Path]) -> _Path | None:
    if not isinstance(node, (ast.Attribute, ast.Subscript)):
        return scope.get(node.id) if isinstance(node, ast.Name) else None
    step = (False, node.attr) if isinstance(node, ast.Attribute) else (True, node.slice.value if type(node.slice) is ast.Constant else ...)
    return (path[0], [*path[1], step]) if (path := _path(node.value, scope)) else None


def _statement(block: _Block, target: ast.expr, scope: dict[str, _Path], assigns: bool, parent: ast.AST) -> Statement | None:
    if not (path := _path(target, scope)):
        return None
    origin, steps = path
    full = ".".join([origin, *(name for item, name in steps if not item)])
    if _EXEMPT.match(full) or not assigns and not _may_configure(full, target, parent):
        return None
    text = ast.unparse(target)
    common = any(hasattr(kind, full.rpartition(".")[2]) for kind in (list, set, dict))  # any function may append to something
    return Statement(block, target.lineno, text, origin, steps, assigns and (True, ...) not in steps,
                     set(re.sub(r"\[.*\]", "", text).split(".")[-1 - common:]),
                     (parent.end_lineno or 0) if isinstance(parent, ast.With) else 0)
