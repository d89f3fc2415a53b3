"""What libraries keep for the whole process. A worker has a copy of this module, which therefore needs only the standard library."""

from __future__ import annotations

import functools
import importlib
import locale
import pickle
import sys
from importlib.machinery import SourceFileLoader
from typing import Any

MODULES = "csv", "decimal", "locale", "logging", "numpy", "pandas", "sklearn", "sys", "torch", "warnings"
SCRIPT_HINT = "workers do not run that line: do it in the function too, or at the top of a module that it uses"
_PRINT_DEFAULTS = dict(edgeitems=3, threshold=1000, floatmode="maxprec", precision=8, suppress=False, linewidth=75, nanstr="nan",
                       infstr="inf", sign="-", formatter=None, legacy=False)  # of numpy
_CATEGORIES = [name for name in ("LC_COLLATE", "LC_CTYPE", "LC_MESSAGES", "LC_MONETARY", "LC_NUMERIC", "LC_TIME") if hasattr(locale, name)]
_DEFAULTS = {"csv": 128 << 10, "locale": {**dict.fromkeys(_CATEGORIES, "C"), "LC_CTYPE": locale.setlocale(locale.LC_CTYPE)},
             "numpy": ({"divide": "warn", "over": "warn", "under": "ignore", "invalid": "warn"}, {})}


def read(module: Any) -> Any:
    if module.__name__ == "csv":
        return module.field_size_limit()
    if module.__name__ == "locale":  # the numbers of the categories depend on the system
        return {name: module.setlocale(getattr(module, name)) for name in _CATEGORIES}
    if module.__name__ == "decimal":
        context = module.getcontext().copy()
        context.clear_flags()
        return context
    if module.__name__ == "numpy":
        return module.geterr(), {key: value for key, value in module.get_printoptions().items() if value != _PRINT_DEFAULTS.get(key)}
    if module.__name__ == "sys":
        return module.getrecursionlimit()
    if module.__name__ == "sklearn":
        return {key: value for key, value in module.get_config().items() if value != module._config._global_config.get(key)}
    if module.__name__ == "torch":
        return None if module.get_default_dtype() == module.float32 else module.get_default_dtype()
    if module.__name__ == "warnings":  # packages add filters for their own categories, which would import them
        return [rule for rule in module.filters if rule[0] == "error" or rule[2].__module__ == "builtins"]
    if module.__name__ == "pandas":
        config = module._config.config
        return {key: value for key, option in config._registered_options.items()
                if (value := functools.reduce(dict.__getitem__, key.split("."), config._global_config)) != option.defval}
    return _read_logging(module)


def _read_logging(module: Any) -> Any:
    loggers = {name: logger for name, logger in [("", module.root), *module.root.manager.loggerDict.items()] if hasattr(logger, "level")}
    handlers = [handler for logger in loggers.values() for handler in logger.handlers if not isinstance(handler, module.NullHandler)]
    formatter = next((handler.formatter for handler in handlers if type(handler.formatter) is module.Formatter), None)
    return ({name: logger.level for name, logger in loggers.items() if logger.level}, module.root.manager.disable,
            min((handler.level for handler in handlers), default=module.WARNING), formatter)


def changes(module: Any, settings: Any) -> object:
    """Returns those settings of a module that are not its defaults, and may affect results."""
    if module.__name__ == "decimal":
        return repr(settings) != repr(module.Context()) and repr(settings)
    if module.__name__ == "warnings":
        return [rule for rule in settings if rule[0] == "error"]
    if module.__name__ in ("logging", "sys") or settings == _DEFAULTS.get(module.__name__):
        return None
    return settings


def write(module: Any, value: Any) -> None:
    if module.__name__ == "csv":
        module.field_size_limit(value)
    elif module.__name__ == "locale":
        for name in value.keys() & _CATEGORIES:
            module.setlocale(getattr(module, name), value[name])
    elif module.__name__ == "decimal":
        module.setcontext(value)
    elif module.__name__ == "numpy":
        module.seterr(**value[0])
        module.set_printoptions(**{**_PRINT_DEFAULTS, **value[1]})
    elif module.__name__ == "sys":
        module.setrecursionlimit(value)
    elif module.__name__ == "sklearn":
        module.set_config(**{**module._config._global_config, **value})
    elif module.__name__ == "torch":
        module.set_default_dtype(value or module.float32)
    elif module.__name__ == "warnings":
        others = [rule for rule in module.filters if rule not in read(module)]
        module.resetwarnings()
        module.filters.extend(value + others)
    elif module.__name__ == "pandas":
        for key in read(module):
            module.reset_option(key)
        for key, option in value.items():
            module.set_option(key, option)
    else:  # records that find no handler here go to stderr
        levels, disabled, lowest, formatter = value
        for name, level in {"": 0, **levels}.items():
            module.getLogger(name).setLevel(level)
        module.disable(disabled)
        module.lastResort.setLevel(lowest)
        module.lastResort.setFormatter(formatter)


def follow(value: Any, steps: list[tuple[bool, Any]], imports: bool = False) -> Any:
    for item, key in steps:
        if imports and not item and isinstance(value, type(sys)) and not hasattr(value, key):  # a submodule that is not bound yet
            value = importlib.import_module(f"{value.__name__}.{key}")
        else:
            value = value[key] if item else getattr(value, key)
    return value


class Script:
    """Repeats the caller's assignments to a package, once this process has imported that package."""

    def __init__(self) -> None:
        # The place, the origin, the steps, the pickle, and the module whose import does it anyway, if any.
        self.pending: list[tuple[str, str, list[tuple[bool, Any]], bytes, str]] = []
        self.busy = False
        exec_module = SourceFileLoader.exec_module

        def executing(loader: SourceFileLoader, module: Any) -> None:
            if self.busy or not self.pending:
                return exec_module(loader, module)
            self.busy = True
            try:
                exec_module(loader, module)
            finally:
                self.busy = False
            self.apply()

        setattr(SourceFileLoader, "exec_module", executing)

    def apply(self) -> None:
        import pkgutil
        self.busy = True
        while due := next((entry for entry in self.pending if entry[1].partition(".")[0] in sys.modules), None):
            self.pending.remove(due)
            place, origin, steps, data, importer = due
            if importer in sys.modules:
                continue
            try:
                item, key = steps[-1]
                owner, value = follow(pkgutil.resolve_name(origin), steps[:-1], imports=True), pickle.loads(data)
                if item:
                    owner[key] = value
                else:
                    setattr(owner, key, value)
            except Exception as error:
                sys.stderr.write(f"warning: {place} has no effect in workers: {error}\n{SCRIPT_HINT}\n")
        self.busy = False


@functools.lru_cache(maxsize=1)
def script() -> Script:
    return Script()


def separate_generators() -> None:
    """Gives calls new seeds for random and numpy.random. Later imports go on with the present states, which calls never see."""
    aside: dict[str, Any] = {}
    importing: list[object] = []
    exec_module = SourceFileLoader.exec_module

    def swap() -> None:
        for name, getter, setter in ("random", "getstate", "setstate"), ("numpy.random", "get_state", "set_state"):
            module: Any = sys.modules.get(name)
            if hasattr(module, setter):
                state = getattr(module, getter)()
                try:
                    getattr(module, setter)(aside[name])
                except (KeyError, ValueError):  # it is new, or has another algorithm now
                    module.seed()
                aside[name] = state

    def executing(loader: SourceFileLoader, module: Any) -> None:
        if importing:
            return exec_module(loader, module)
        importing.append(module)
        try:
            swap()
            exec_module(loader, module)
        finally:
            swap()
            importing.pop()

    swap()
    setattr(SourceFileLoader, "exec_module", executing)
