"""Whatever a script changes in a module, a call gives the result of a plain loop, or an error or a warning names the change."""

import ast
import re

import pytest
from conftest import run_script, start_script, write

MODULE = """
    import contextvars, types
    import abc, collections, contextlib, dataclasses, enum, functools, logging, os, pathlib, re, sqlite3, sys, threading, typing
    DATA, TEXT = pathlib.Path(__file__).parent / "data", os.path.abspath("text")
    LOCKED = {"lock": threading.Lock(), "n": 1}
    HIDDEN = GONE = 1
    _USER, _LOCAL = contextvars.ContextVar("user", default="a"), threading.local()
    @functools.lru_cache
    def settings(): return types.SimpleNamespace(rate=1)
    class Printer:
        @functools.singledispatchmethod
        def show(self, x): return "base"
    class Model:
        name = "old"
        gone = 1
        def score(self): return 1
        def wrapped(self): return 1
        @classmethod
        def make(cls, k=1): return k
        def __len__(self): return 1
        @property
        def size(self): return 1
    class Step:
        by_name = {}
        def __init_subclass__(cls): Step.by_name[cls.__name__] = cls
    class Listed:
        every = []
        def __init_subclass__(cls): Listed.every.append(cls)
    @functools.singledispatch
    def show(x): return "base"
    def scale(k=1): return k
    def keyword(*, k=1): return k
    def count(): return count.n
    count.n = 1
    def helper(): return 1
    def counted(function):
        calls = 0
        @functools.wraps(function)
        def wrapper():
            nonlocal calls
            calls += 1
            return calls
        return wrapper
    @counted
    def tick(): pass

    # The script changes none of these.
    HERE, LOG, DB, WORD = pathlib.Path(__file__).parent, logging.getLogger(__name__), sqlite3.connect(":memory:"), re.compile("a")
    PATHS, MISSING, TABLE = {"in": HERE / "in", "out": os.path.abspath("out"), "etc": "/etc"}, object(), {"f": lambda: WORD.pattern}
    Color, Pair = enum.Enum("Color", "RED BLUE"), collections.namedtuple("Pair", "a b")
    class Row(typing.NamedTuple):
        n: int = 0
    @dataclasses.dataclass(frozen=True)
    class Options(abc.ABC):
        tags: list = dataclasses.field(default_factory=list)
        kinds: typing.ClassVar = {"a", "b", "c"}
        @classmethod
        def make(cls, where=HERE, x=MISSING, among=frozenset("abcdef")): return cls() if DB and x is MISSING else None
        @functools.cached_property
        def path(self): return PATHS
        def __repr__(self): return super().__repr__()
    @functools.singledispatch
    def kind(x): return 0
    @kind.register
    def _(x: int): return bool(DB and HERE)
    @contextlib.contextmanager
    def opened(where=HERE, among={"en": set("the quick brown fox jumps")}, out=sys.stdout): yield LOG.name
    _THREAD = threading.local()
    @functools.cache
    def connect():
        _THREAD.db = sqlite3.connect(":memory:")
        return _THREAD.db
    if __name__ == "__main__":
        name = "main"
    def unchanged():
        connect()
        with opened() as name:
            return name, Options.make().tags, Color.RED.name, Pair(1, 2).a, Row().n, kind(1), TABLE["f"]()
    """

# The change, an expression that sees it, and the name in the warning: on any target, and with `on`.
CHANGES = [
    ("lib.connect()", "lib.unchanged()", "", ""),
    ("lib.DATA = pathlib.Path('/abs/other')", "str(lib.DATA)", "", "lib.DATA"),
    ("lib.TEXT = '/abs/other'", "lib.TEXT", "", "lib.TEXT"),
    ("lib.HIDDEN = 2", "getattr(lib, 'HID' + 'den'.upper())", "", ""),
    ("lib.helper = lambda: 2", "lib.helper()", "", ""),
    ("lib.Model.name = 'new'", "vars(lib.Model)['name']", "", ""),
    ("lib.Model.score = lambda self: 2", "lib.Model().score()", "", ""),
    ("lib.Model.__len__ = lambda self: 2", "len(lib.Model())", "", ""),
    ("lib.Model.size = property(lambda self: 2)", "lib.Model().size", "", ""),
    ("lib.count.n = 2", "lib.count()", "", "lib.count.n"),
    ("lib.show.register(int, lambda x: 'int')", "lib.show(1)", "", ""),
    ("class One(lib.Step):\n def run(self): return 1", "[c().run() for c in lib.Step.__subclasses__()], list(lib.Step.by_name)", "", ""),
    ("class Two(lib.Listed): pass", "[c is Two for c in lib.Listed.every]", "", ""),
    ("own = functools.singledispatch(lambda x: own(0) + 1)\nown.register(int, lambda x: 1)", "own('')", "", ""),
    ("lib.settings().rate = 2", "lib.settings().rate", "lib.settings()", ""),
    ("lib.Printer.show.register(int, lambda self, x: 'int')", "lib.Printer().show(1)", "", ""),
    ("decimal.getcontext().prec = 50", "str(decimal.Decimal(1) / 3)", "", ""),
]
# The change, an expression that sees it, and the name in the error.
UNSENDABLE = [
    ("lib.LOCKED['n'] = 2", "lib.LOCKED['n']", "lib.LOCKED"),
    ("del lib.Model.gone", "hasattr(lib.Model, 'gone')", "lib.Model.__dict__"),
    ("lib.Model.wrapped = functools.wraps(lib.Model.wrapped)(lambda self: 2)", "lib.Model().wrapped()", "lib.Model.wrapped.__code__"),
    ("lib.scale.__defaults__ = (2,)", "lib.scale()", "lib.scale.__defaults__"),
    ("lib.Model.make.__func__.__defaults__ = (2,)", "lib.Model.make()", "lib.Model.make.__func__.__defaults__"),
    ("lib.keyword.__kwdefaults__['k'] = 2", "lib.keyword()", "lib.keyword.__kwdefaults__"),
    ("lib.tick()", "lib.tick()", "lib.tick.__closure__"),
    ("del lib.GONE", "hasattr(lib, 'GONE')", "lib.GONE"),
    ("lib._USER.set('b')", "lib._USER.get()", "lib._USER"),
    ("lib._LOCAL.n = 2", "getattr(lib._LOCAL, 'n', 1)", "lib._LOCAL"),
]


def test_script_changes(on):
    write("lib.py", MODULE)
    process = start_script("\n".join([
        "import decimal, functools, pathlib, sheaf, lib", *(change for change, *_ in CHANGES),
        "def f(x): return [" + ", ".join(f"({expression})" for _, expression, *_ in CHANGES) + "]",
        f"print([*sheaf.map(f, [0], on={on!r}), f(0)])"]))
    stdout, stderr = process.communicate()
    assert process.returncode == 0, stderr
    names = [anywhere or (remote if on != "local" else "") for *_, anywhere, remote in CHANGES]
    assert {line.split()[1] for line in stderr.splitlines() if line.startswith("warning: ")} - {"results"} == set(names) - {""}, stderr
    assert [(row, got, want) for row, name, got, want in zip(CHANGES, names, *ast.literal_eval(stdout)) if got != want and not name] == []


@pytest.mark.parametrize("change, expression, name", UNSENDABLE, ids=[name for *_, name in UNSENDABLE])
def test_changes_that_cannot_be_sent(on, change, expression, name):
    write("lib.py", MODULE)
    process = start_script(f"import functools, sheaf, lib\n{change}\nprint(*sheaf.map(lambda x: {expression}, [0], on={on!r}))")
    stdout, stderr = process.communicate()
    assert (process.returncode, stdout) == (1, ""), stderr
    assert f"RuntimeError: {name} does not have the caller's value" in stderr


def test_modules_that_the_function_imports(on):
    write("config.py", "RATE = 1")
    write("step.py", "import config\ndef run(): return config.RATE")
    assert run_script(f"""
        import importlib, sheaf, config
        config.RATE = 5
        def lazy(name):
            import step
            return step.run()
        for f in lazy, lambda name: importlib.import_module(name).run():
            print(*sheaf.map(f, ["step"], on={on!r}))
        """) == "5\n5\n"


def test_script_with_literal_getattr_is_quiet(on):
    write("config.py", "import os\nRATE, PID = 1, os.getpid()")
    process = start_script(f"""
        import os, sheaf, config
        print(*sheaf.map(lambda x: getattr(config, "RATE", 0), [0], on={on!r}))
        """)
    stdout, stderr = process.communicate()
    assert stdout == "1\n" and "warning" not in stderr, stderr


def test_edited_module():
    write("lib.py", "def f(x): return 1\ndef g(x): return 1")
    process = start_script("""
        import sheaf, sys, lib
        open("lib.py", "w").write("\\ndef f(x): return 1\\ndef g(x): return 100")
        for function in lib.f, lib.g:
            print(*sheaf.map(function, [0]), file=sys.stderr)
        """)
    stderr = process.communicate()[1]
    assert stderr == "1\n100\n"


@pytest.mark.pydata
def test_settings():
    process = start_script("""
        import logging, warnings, numpy, pandas, sheaf
        logging.basicConfig(level=logging.INFO, filename="log", format="<%(message)s>")
        numpy.seterr(divide="raise")
        pandas.set_option("display.precision", 2)
        warnings.simplefilter("error", UserWarning)
        calls = [lambda: logging.getLogger("x").info("seen"), lambda: numpy.ones(1) / 0, lambda: warnings.warn("w"),
                 lambda: pandas.get_option("display.precision")]
        print(*(repr(getattr(r, "error", r))[:11] for r in sheaf.map(lambda f: f(), calls, errors="return", jobs=1)))
        """)
    assert process.communicate() == ("None FloatingPoi UserWarning 2\n", "<seen>\n")


def test_setting_with_a_class_of_the_script():
    process = start_script("""
        import warnings, sheaf
        class Odd(Warning): pass
        warnings.simplefilter("error", Odd)
        print(*(type(result.error) is Odd for result in sheaf.map(lambda x: warnings.warn(x, Odd), "w", errors="return")))
        """)
    assert process.communicate() == ("True\n", "")


def test_script_that_succeeds_is_quiet(on):
    process = start_script(f"import sheaf\nfor _ in range(8): print(*sheaf.map(abs, [-1], on={on!r}))")
    stdout, stderr = process.communicate()
    assert stdout == "1\n" * 8 and "warning" not in stderr, stderr


def test_unpicklable_variable_is_named():
    process = start_script("import sheaf, threading\nLOCK = threading.Lock()\ndef g(): return LOCK\nsheaf.map(lambda x: g(), [0])")
    assert "it uses LOCK: cannot pickle" in process.communicate()[1]


def test_progress_bar_is_named():
    process = start_script("import sheaf, tqdm\nbar = tqdm.tqdm()\nlist(sheaf.map(lambda x: bar.update(), [0]))")
    assert "it uses bar: workers cannot update a progress bar" in process.communicate()[1]


def test_workers_warn_once():
    write("lib.py", "import functools\n@functools.cache\ndef settings(): return [1]\ndef f(x): return settings()[0]")
    process = start_script("""
        import glob, os, time, sheaf, lib
        lib.settings()[0] = 2
        def meet(x):
            open(f"{x}.here", "w").close()
            while len(glob.glob("*.here")) < 2:
                time.sleep(0.01)
            return lib.f(x)
        list(sheaf.map(meet, [0, 1], jobs=2))
        """)
    assert process.communicate()[1].count("warning: lib.settings()") == 1


@pytest.mark.parametrize("lock, kind", [("threading.Lock()", "error"), ("None", "warning")])
def test_one_message_for_an_imported_object(lock, kind):
    write("config.py", f"import os, threading, types\nsettings = types.SimpleNamespace(rate=os.cpu_count(), lock={lock})")
    write("core.py", "import config\nfrom config import settings\ndef rate(x): return settings.rate, config.settings.rate")
    stderr = start_script("""
        import core, sheaf, sys
        core.settings.rate = 0
        try:
            list(sheaf.map(core.rate, [1], on="ssh:local", interpreter=sys.executable))
        except RuntimeError as error:
            sys.exit(f"error: {error}")
        """).communicate()[1]
    assert re.findall(r"(\w+): \w+\.settings does not have the caller's value", stderr) == [kind], stderr


def test_module_as_a_value():
    write("cfg.py", "RATE = 1")
    write("work.py", """
        import cfg as settings, operator
        def text(_): return "{c.RATE}".format(c=settings)
        def local(_):
            import cfg
            return operator.attrgetter("RATE")(cfg)
        """)
    assert run_script("""
        import cfg, functools, sheaf, work
        cfg.RATE = 2
        print([list(sheaf.map(f, [0]))[0] for f in (work.text, work.local, functools.partial("{0.RATE}".format, cfg))])
        """) == "['2', 2, '2']\n"
