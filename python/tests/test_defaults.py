"""What would give a wrong result without a word raises instead."""

import copy
import os
import random
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
import sheaf
from conftest import run_script, start_script, write

REMOTE = {"on": "ssh:local", "interpreter": sys.executable}


@pytest.mark.parametrize("create", [random.Random, np.random.default_rng])
def test_a_copied_generator_must_not_advance(create):
    rng = create(1)
    with pytest.raises(RuntimeError, match="random generator"):
        list(sheaf.map(lambda i: rng.random(), range(4)))
    first = create(1).random()
    assert list(sheaf.map(lambda i: copy.deepcopy(rng).random(), range(2))) == [first] * 2
    assert list(sheaf.map(lambda i: rng.random(), [0])) == [first]


@pytest.mark.parametrize("create", [random.Random, np.random.default_rng, np.random.RandomState])
def test_a_generator_that_items_share(create):
    rng = create(1)
    items = [(rng, create(2), draws_shared) for draws_shared in (True, True, False)]
    *shared, own = sheaf.map(lambda item: item[0 if item[2] else 1].random(), items, errors="return")
    assert ["random generator" in str(getattr(result, "error", None)) for result in shared] == [True, True]
    assert own == create(2).random()


def test_the_generators_of_an_executor():
    write("draws.py", "import random\nRNG = random.Random(1)\ndef draw(): return RNG.random()")
    assert run_script("""
        import draws, random, sheaf
        a, b, c, d, e = map(random.Random, range(5))
        def closure(rng): return lambda: rng.random()
        def reseed(rng): return rng.seed(1) or rng.random()
        with sheaf.Executor(1) as pool:
            for call in [lambda: a.random()], [closure(b)], [lambda r: r.random(), c], [draws.draw], [reseed, d], [lambda r: 0, e]:
                print(*("random generator" in str(pool.submit(*call).exception()) for _ in range(3)))
            print(len({pool.submit(lambda r: r.random(), random.Random(1)).result() for _ in range(2)}))
        """) == "False True True\n" * 4 + "False False False\n" * 2 + "1\n"


def test_a_generator_that_each_call_seeds():
    rng = random.Random()
    assert list(sheaf.map(lambda i: rng.seed(i) or rng.random(), range(2))) == [random.Random(i).random() for i in range(2)]


def test_a_variable_called_seed_seeds_nothing():
    write("draws.py", """
        import random, numpy as np
        seed = 1
        rng, own = np.random.default_rng(seed), random.Random(seed)
        def draw(item): return seed + rng.random()
        def reseed(item):
            own.seed(item)
            return own.random()
        """)
    stdout = run_script("""
        import draws, numpy as np, sheaf
        seed = 2
        rng = np.random.default_rng(seed)
        for function in draws.draw, lambda item: seed + rng.random():
            try:
                print(*sheaf.map(function, range(4)))
            except RuntimeError as error:
                print("random generator" in str(error))
        print(list(sheaf.map(draws.reseed, range(4))))
        """)
    assert stdout == f"True\nTrue\n{[random.Random(item).random() for item in range(4)]}\n"


def test_the_generators_of_a_module():
    write("draws.py", "import random\nA, B = random.Random(1), random.Random()\ndef a(i): return A.random()\ndef b(i): return B.random()")
    assert run_script("""
import draws, sheaf
print(len(set(sheaf.map(draws.b, range(4)))), *{type(r.error).__name__ for r in sheaf.map(draws.a, range(4), errors="return")})
""") == "4 RuntimeError\n"


def test_calls_must_not_write_to_a_file_of_the_start():
    stdout = run_script(f"""
        import contextlib, functools, gzip, sqlite3, tempfile, sheaf
        class Work:
            def __init__(self, kind):
                self.kind, self.scratch = kind, tempfile.NamedTemporaryFile()
                self.files = dict(buffered=open("buffered", "w"), packed=gzip.open("packed", "wt"))
                with open("closed", "w") as file:
                    file.write("header")
                self.db = sqlite3.connect("index.db")
                self.db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 7")
            def __call__(self, k):
                if self.kind in self.files:
                    self.files[self.kind].write("row")
                with open(self.kind if self.kind == "closed" else "own", "a") as file:
                    file.write("row")
                self.scratch.write(bytes(1 << 16))
                return self.db.execute("SELECT * FROM t").fetchone()[0]
        for kind in "harmless", "buffered", "packed", "closed":
            [result] = sheaf.map(functools.partial(Work, kind), [0], errors="return", **{REMOTE})
            print(repr(kind) in str(result.error) if isinstance(result, sheaf.Failure) else result)
        """)
    assert stdout.split() == ["7", "True", "True", "True"]


def test_large_values():
    write("lookup.py", "TABLE = {}\nMODEL = bytes(5 << 20)\ndef get(i): return TABLE.get(i, '')[:1], len(MODEL) >> 20")
    assert run_script("""
import lookup, sheaf
for letter in "ab":
    lookup.TABLE = {1: letter * (5 << 20)}
    with sheaf.Executor() as pool:
        print(*sheaf.map(lookup.get, [1], resume="v1", quiet=True), pool.submit(lookup.get, 1).result())
""") == "('a', 5) ('a', 5)\n('b', 5) ('b', 5)\n"


def test_credentials_need_env(monkeypatch):
    monkeypatch.setenv("DB_PASSWORD", "made-up")
    assert list(sheaf.map(lambda i: "made-up" in subprocess.getoutput("env"), [1], **REMOTE)) == [False]
    with pytest.raises(RuntimeError, match=r'env=\["DB_PASSWORD"\]'):
        list(sheaf.map(lambda i: os.getenv("DB_PASSWORD"), [1], **REMOTE))
    assert list(sheaf.map(lambda i: os.getenv("DB_PASSWORD"), [1], env=["DB_PASSWORD"], **REMOTE)) == ["made-up"]
    assert list(sheaf.map(lambda i: os.getenv("DB_PASSWORD"), [1])) == ["made-up"]


def test_a_map_that_nothing_iterates_over_finishes():
    run_script("import sheaf, time\nsheaf.map(lambda i: time.sleep(0.3) or open(f'{i}.txt', 'w').close(), range(2))")
    assert os.path.exists("0.txt") and os.path.exists("1.txt")
    failed = subprocess.run([sys.executable, "-c", "import sheaf\nsheaf.map(lambda i: 1 / i, [0])"], capture_output=True, text=True)
    assert failed.returncode == 1 and "ZeroDivisionError" in failed.stderr


def test_a_map_that_fails_at_the_exit_lets_python_finish():
    process = start_script("""
        import atexit, sheaf
        atexit.register(print, "earlier function")
        log = open("log.txt", "w")
        log.write("buffered")
        sheaf.map(lambda i: 1 / i, [0])
        """)
    stdout, stderr = process.communicate()
    assert process.returncode == 1 and "ZeroDivisionError" in stderr, stderr
    assert (stdout, Path("log.txt").read_text()) == ("earlier function\n", "buffered")


def test_an_unused_directory_of_modules_is_not_missed(monkeypatch):
    write("libs/unused.py", "")
    write("project/note", "")
    monkeypatch.syspath_prepend(os.path.abspath("libs"))
    monkeypatch.chdir("project")
    assert list(sheaf.map(abs, [-1], **REMOTE)) == [1]


def test_a_remote_memmap_is_read_only():
    array = np.memmap("array", "u1", "w+", shape=2)
    assert list(sheaf.map(lambda i: int(array[i]), [0], **REMOTE)) == [0]
    with pytest.raises(ValueError, match="read-only"):
        list(sheaf.map(lambda i: array.fill(1), [0], **REMOTE))


def test_a_script_that_a_call_starts_names_a_variable():
    write("model.sh", "echo $MODEL")
    script = "import sheaf, subprocess\nprint(*sheaf.map(lambda i: subprocess.getoutput('sh model.sh'), [1], resume='v1', quiet=True))"
    for model in "small", "large":
        assert subprocess.check_output([sys.executable, "-c", script], env={**os.environ, "MODEL": model}, text=True) == model + "\n"
