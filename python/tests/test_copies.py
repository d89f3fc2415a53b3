"""What is copied to a worker behaves there as it does in a loop."""

from pathlib import Path

import pytest
from conftest import run_script, start_script, write

SCRIPT = """
import abc, collections, dataclasses as dc, enum, functools, math, re, sys, typing
import numpy as np, pandas as pd, sheaf, model

@dc.dataclass
class Point:
    x: int
    scale: dc.InitVar[int] = 1
    unit: typing.ClassVar[str] = "m"
    tags: list = dc.field(default_factory=list)
    def __post_init__(self, scale): self.x *= scale
@dc.dataclass(frozen=True, slots=True)
class Slim:
    x: int = 1
class Gas(enum.Enum):
    AR = ARGON = 39.9, 3.4
    def __init__(self, mass, sigma): self.mass = mass
    def twice(self): return 2 * self.mass
class Code(int, enum.Enum):
    OK = 200, "fine"
    def __new__(cls, value, text):
        self = int.__new__(cls, value)
        self._value_, self.text = value, text
        return self
class Mode(enum.Flag):
    NONE, R, W, RW = 0, 1, 2, 3
class Pair(typing.NamedTuple):
    a: int
    b: int = 2
class Row(typing.TypedDict, total=False):
    a: int
class Shape(abc.ABC):
    @abc.abstractmethod
    def area(self): pass
Shape.register(Pair)
Old = collections.namedtuple("Old", "a b", defaults=[5])
@functools.cache
def fib(n): return n if n < 2 else fib(n - 1) + fib(n - 2)
def depth(n): return n and 1 + depth(n - 1)
def fill(part, whole):
    whole[...] = 0
    part[...] = 7
    return whole.tolist()
UNSET, WORD, COUNTS = object(), re.compile("a+", re.I), collections.defaultdict(lambda: 3)
def unset(x=UNSET): return x is UNSET
MISSING, LABELS, ABSENT = [np.nan, float("nan")], {math.nan: "none"}, [pd.NA, pd.NaT]
state, grid, huge = np.zeros(4), np.zeros((2, 3), order="F"), np.zeros(1 << 24)
pos, back, row, lone, windows = state[:2], state[::-2], grid[1], huge[:2], np.broadcast_to(state, (2, 4))
pd.set_option("mode.copy_on_write", True)
frame = pd.DataFrame({"a": [1.0, 2.0]})
lazy = frame[:]
def edit_lazy():
    lazy.iloc[0, 0] = 9
    return frame.a.tolist()
model.rod.u[0] = 1
np.set_printoptions(precision=2)
sys.setrecursionlimit(5000)

CASES = {
    "asdict": lambda: (dc.asdict(Point(2, 3)), dc.astuple(Slim()), pd.DataFrame([Point(1)]).shape),
    "fields": lambda: [(field.name, field.default is dc.MISSING) for field in dc.fields(Point)],
    "replace": lambda: (dc.replace(Point(1), x=2, scale=2), dc.replace(Slim(), x=2), Point(1).tags),
    "subclass": lambda: dc.make_dataclass("More", [("y", int, 0)], bases=(Point,))(1),
    "enum": lambda: (Gas.AR.twice(), Gas.ARGON is Gas.AR, list(Gas.__members__), Gas((39.9, 3.4))),
    "enum with new": lambda: (Code(200).text, Code.OK + 1),
    "flag": lambda: (Mode.R | Mode.W, Mode["RW"], Mode.NONE, ~Mode.R, list(Mode)),
    "tuples": lambda: (Pair(1)._replace(a=3), Old(1)._asdict()),
    "typed dict": lambda: (Row(a=1), Row.__optional_keys__, typing.get_type_hints(Row)),
    "abc": lambda: (isinstance(Pair(1), Shape), Shape.__abstractmethods__),
    "others": lambda: (fib(30), unset(), WORD.findall("aAb"), COUNTS["new"]),
    "nan": lambda: (np.nan in MISSING, MISSING[1] is np.nan, LABELS.get(math.nan), ABSENT[0] is pd.NA, ABSENT[1] is pd.NaT),
    "views": lambda: (fill(pos, state), fill(back, state), fill(row, grid), windows.tolist(), windows.flags.writeable),
    "lone view": lambda: lone.tolist(),
    "copy on write": edit_lazy,
    "views in a module": lambda: fill(model.rod.inner, model.rod.u),
    "settings": lambda: (str(np.array([1 / 3])), depth(2000)),
}
def run(name): return repr(CASES[name]())
assert len(sheaf._state.Survey().dump_function(run)) < 1 << 20
for name, got in zip(CASES, list(sheaf.map(run, CASES, errors="return", jobs=1))):
    if got != (want := run(name)):
        print(f"{name}: got {getattr(got, 'error', got)!r}, want {want}")
"""


@pytest.mark.pydata
def test_like_a_loop():
    write("model.py", """
        import numpy, types
        rod = types.SimpleNamespace(u=numpy.zeros(4))
        rod.inner = rod.u[1:-1]
        """)
    stdout, stderr = start_script(SCRIPT).communicate()
    assert not stdout + stderr, stdout + stderr


def test_views_that_are_cut_off():
    write("heat.py", "import numpy; u = numpy.zeros(4); inner = u[1:-1]; v = numpy.zeros(4); same = v[1:]")
    stdout, stderr = start_script("""
        import heat, numpy, sheaf
        heat.u[:] = 1
        wide = numpy.zeros((1000, 1000))
        column, again, other = wide[:, 0], wide[:, 0], wide[:, 1]
        print(*sheaf.map(lambda x: (x is numpy.nan, (heat.u.sum(), heat.inner, heat.v, heat.same, column, again)[0]), [numpy.nan]))
        sheaf.map(lambda x: (column, other), []).close()
        """).communicate()
    assert stdout.startswith("(True, ") and "4.0" in stdout, stderr
    assert stderr == ""


def test_script_that_leaves_files_to_the_collector(on):
    stdout = run_script(f"""
        import gc, sqlite3, sheaf
        def work(k):
            gc.disable()
            with sqlite3.connect(f"{{k}}.db") as db:
                db.execute("CREATE TABLE t AS SELECT 7")
            cycle = [open(f"{{k}}.txt", "w")]
            cycle.append(cycle)
            cycle[0].write("buffered")
        list(sheaf.map(work, range(2), on={on!r}))
        if {on!r} not in ("local", "slurm"):
            print(*(open(f"{{k}}.txt").read() for k in range(2)))
        print(*(sqlite3.connect(f"{{k}}.db").execute("SELECT * FROM t").fetchone()[0] for k in range(2)))
        """)
    assert stdout == ("" if on in ("local", "slurm") else "buffered buffered\n") + "7 7\n"


def test_script_that_keeps_a_file_open(on):
    stdout = run_script(f"""
        import gc, os, sheaf
        class Work:
            def __init__(self):
                gc.disable()
                self.files = [open("gone.txt", "w")]
                os.remove("gone.txt")
            def __call__(self, k):
                self.files += [open("new.txt", "w")] if k == 3 else []
                return gc.get_stats()[2]["collections"]
        *counts, last = sheaf.map(Work, range(4), on={on!r}, jobs=1, batch_size=1, errors="return")
        print(counts[2] - counts[1], repr(getattr(last, "error", None)))
        """)
    assert stdout == "0 None\n" if on in ("local", "slurm") else stdout.startswith("0 SheafError(") and "contextlib.closing" in stdout


def test_script_with_log_files(on):
    write("work.py", """
        import contextlib, logging.handlers
        logging.basicConfig(filename="app.log", filemode="w", level=logging.INFO, format="<%(message)s>")
        rotating = logging.handlers.RotatingFileHandler("turn.log", maxBytes=1, backupCount=1, delay=True)
        logging.getLogger("turn").addHandler(rotating)
        def work(k):
            logging.getLogger("turn").info("item %d", k)
            with contextlib.closing(logging.FileHandler(f"{k}.log")) as own:
                own.emit(logging.makeLogRecord({"msg": "own"}))
        """)
    process = start_script(f"""
        import logging, sheaf, work
        logging.info("start")
        list(sheaf.map(work.work, range(2), on={on!r}))
        """)
    stderr = process.communicate()[1]
    assert process.returncode == 0 and Path("1.log").read_text() == "own\n", stderr
    if on in ("local", "slurm"):
        assert "<item 1>" not in stderr and Path("turn.log").exists(), stderr
    else:
        assert "<item 1>" in stderr and stderr.count("records for 'app.log'") == 1, stderr
        assert Path("app.log").read_text() == "<start>\n" and not list(Path().glob("turn.log*"))
