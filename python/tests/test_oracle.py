"""Histories of random changes, over calls that use random files. A model of the rules says which calls have to run after each.

A map has many cases of two calls each. All files of a case have its number in their names. Each call also uses all such names with an
alias, which is a value of its item, so it does not depend on the files of other cases.
"""

import os
import random
import shutil
import subprocess
import tempfile
from pathlib import Path

import sheaf
from conftest import write

FIRST_CASES, ROUNDS, TABLES = 30, 6, 4
FIRST, SECOND = "ab"
LOWEST = 100  # number of a case; no name has it by chance


def draw_steps(rng, case, owner):
    """The second call of a case may read what the first has written, and may fail."""
    def path():
        return rng.choice([f"in/{case}.0", f"in/{case}.1", f"in/{case}.d/{case}.0", f"out/{case}.{FIRST}"][:3 + (owner == SECOND)])

    steps = [("fail", f"in/{case}.fail")] if owner == SECOND else []
    for verb in rng.choices(["read", "child", "size", "follow", "list", "table"], [8, 2, 4, 4, 4, 1], k=rng.randint(1, 3)):
        steps.append((verb, {"list": f"in/{case}.d", "table": f"in/table{rng.randrange(TABLES)}"}.get(verb) or path()))
    steps += [(rng.choice(["write", "rename", "move"]), f"out/{case}.{owner}")] * (rng.random() < 0.7)
    return steps + rng.sample([("append", f"logs/{case}.log"), ("temporary", f"out/{case}.tmp")], rng.randrange(3))


def steps_of(item):
    return map(str.split, item[2].decode().split(","))


def make_program():
    """Returns a class that travels by value, so that workers need not import the tests."""
    class Program:
        def __init__(self):
            self.tables = {}

        def __call__(self, item):
            """Returns what it has seen, the paths that it has used, and random bytes."""
            seen, self.used = [], []
            for ending in 0, 1, 2, "d", "fail", "a":
                os.path.exists(f"{item[3]}.{ending}")
            for verb, path in map(str.split, item[2].decode().split(",")):
                try:
                    seen.append(getattr(self, verb)(path, ascii(seen)))
                except FileNotFoundError:
                    seen.append(None)
            return seen, self.used, os.urandom(8)

        def use(self, path):
            self.used.append(path)
            return path

        def read(self, path, _=""):
            return Path(self.use(path)).read_text()

        def child(self, path, _):
            return subprocess.run(["cat", self.use(path)], capture_output=True).stdout

        def size(self, path, _):
            return os.path.getsize(self.use(path))

        def follow(self, path, _):
            return self.read(f"in/{Path(path).stem}.{sum(self.read(path).encode()) % 3}")

        def list(self, path, _):
            return sorted(os.listdir(self.use(path)))

        def table(self, path, _):
            if path not in self.tables:
                self.tables[path] = self.read(path)
            return self.tables[path]

        def fail(self, path, _):
            if os.path.exists(self.use(path)):
                raise ValueError

        def write(self, path, text):
            Path(self.use(path)).write_text(text)

        def rename(self, path, text):
            Path(path + ".new").write_text(text)
            os.replace(path + ".new", self.use(path))

        def move(self, path, text):
            with tempfile.TemporaryDirectory(dir="out") as directory:
                Path(directory, "result").write_text(text)
                os.replace(directory + "/result", self.use(path))

        def append(self, path, _):
            with open(path, "a") as file:
                file.write("line\n")

        def temporary(self, path, text):
            Path(path).write_text(text)
            os.remove(path)

    return Program


def stamp(path):
    """Returns what a call finds at a path: a link's target with what is there, the entries of a directory, the content, or None."""
    if os.path.islink(path):
        return os.readlink(path), stamp(os.path.realpath(path))
    if os.path.isdir(path):
        return sorted((entry.name, entry.is_symlink()) for entry in Path(path).iterdir())
    return Path(path).read_text() if os.path.exists(path) else None


class Model:
    """The rules, for one worker. It passes on the tables to all later calls, and the files of a case to its second call."""

    def __init__(self):
        self.stamps, self.results = {}, {}  # by the item of each call that has succeeded

    def select(self, items):
        selected, rewritten = [], set()
        for item in items:
            stamps = self.stamps.get(item)
            if stamps is None or any(path in rewritten or stamp(path) != old for path, old in stamps.items()):
                selected.append(item)
                rewritten.update(path for verb, path in steps_of(item) if verb in ("write", "rename", "move"))
        return selected

    def record(self, items, results):
        """Returns the items that have run. No call changes a file that an earlier one has used, so stamps can be taken afterwards."""
        ran, tables, by_case = [], set(), {}
        for item, result in zip(items, results, strict=True):
            if result == self.results.get(item):
                continue
            ran.append(item)
            self.stamps.pop(item, None), self.results.pop(item, None)
            if not isinstance(result, sheaf.Failure):
                tables.update(path for path in result[1] if path.startswith("in/table"))
                paths = (*result[1], *tables, *by_case.get(item[0], ()))
                self.stamps[item], self.results[item] = {path: stamp(path) for path in paths}, result
                by_case[item[0]] = [path for path in result[1] if path.startswith("in/")]
        return ran


def change(rng, case):
    path = rng.choice([f"in/{case}.{name}" for name in (0, 1, 2, "fail", f"d/{case}.0", f"d/{case}.1")] + [f"logs/{case}.log"]
                      + [path for path in (f"out/{case}.{FIRST}", f"out/{case}.{SECOND}") if os.path.exists(path)])
    verb = "edit" if path.startswith("logs") else rng.choice(["edit", "edit", "restore", "remove", "link"])
    text = Path(path).read_text() if verb == "restore" and os.path.exists(path) else "x" * rng.randrange(6)
    Path(path).unlink(missing_ok=True)
    if verb == "link" and path[-2:] in (".0", ".1"):
        os.symlink(os.path.relpath(f"in/{case}.2", os.path.dirname(path)), path)
    elif verb != "remove":
        write(path, text)


def outcome(results):
    return [None if isinstance(result, (sheaf.Failure, ValueError)) else result[0] for result in results]


def outputs(items, results):
    """Returns the files of the calls that have succeeded."""
    return [stamp(f"out/{case}.{owner.decode()}") for (case, owner, *_), seen in zip(items, results) if seen is not None]


def run_from_nothing(items, monkeypatch):
    """Returns the outcome and the outputs of a loop that has only the inputs."""
    with tempfile.TemporaryDirectory() as directory, monkeypatch.context() as patch:
        shutil.copytree("in", directory + "/in", symlinks=True)
        patch.chdir(directory)
        os.mkdir("out"), os.mkdir("logs")
        program, results = make_program()(), []
        for item in items:
            try:
                results.append(program(item))
            except ValueError as error:
                results.append(error)
        return outcome(results), outputs(items, outcome(results))


def test_random_histories(seed, capsys, monkeypatch):
    rng, model, program, items, repeated = random.Random(seed), Model(), make_program(), [], 0
    os.mkdir("out"), os.mkdir("logs")
    for table in range(TABLES):
        write(f"in/table{table}", "old")
    for number in range(ROUNDS):
        known = LOWEST + len(items) // 2
        for case in rng.choices(range(LOWEST, known), k=known - LOWEST):
            change(rng, case)
        if number % 2:
            write(f"in/table{rng.randrange(TABLES)}", str(number))
        for case in range(known, LOWEST + FIRST_CASES + number):
            os.mkdir(f"in/{case}.d")
            for name in rng.sample([0, 1, 2, f"d/{case}.0"], 3):
                write(f"in/{case}.{name}", "old")
            items += [(case, owner.encode(), ",".join(map(" ".join, draw_steps(rng, case, owner))).encode(), "alias")
                      for owner in (FIRST, SECOND)]

        want = model.select(items)
        results = list(sheaf.map(program, items, resume="v1", jobs=1, batch_size=rng.choice([None, 3, 100]), errors="return"))
        stderr = capsys.readouterr().err
        assert model.record(items, results) == want, f"round {number}: {stderr}"
        assert (outcome(results), outputs(items, outcome(results))) == run_from_nothing(items, monkeypatch), f"round {number}"
        assert stderr.count("\n") == bool(number), stderr
        repeated += sum(case < known for case, *_ in want)
    assert FIRST_CASES < repeated < 2 * FIRST_CASES * (ROUNDS - 2), "the history repeats too little or too much to prove anything"
