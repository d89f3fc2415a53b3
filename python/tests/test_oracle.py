"""Calls of random file operations, and then a random change. Each map holds many such cases, each in its own directory."""

import contextlib
import os
import random
import shutil
from pathlib import Path

import sheaf
from conftest import write

CASES, UNCHANGED, OWNERS = 60, 5, "ab"
ON_FILES = "read", "stat", "write", "append", "remove", "rename", "link", "symlink"
ON_DIRECTORIES = "list", "mkdir", "rmdir", "rmtree", "move"


def draw(rng, case, owner):
    def directory():
        return f"case-{case}/{rng.choice([owner, 'shared'])}{rng.randrange(2)}"

    def file():
        return f"{directory()}/{rng.randrange(2)}"

    # What only some calls observe at a place in the code counts for all items, and any change would then run them all.
    steps = [(verb, f"case-{case}/none", f"case-{case}/none") for verb in ("read", "stat", "list", "link", "rmtree")]
    for verb in rng.choices(ON_FILES + ON_DIRECTORIES, k=rng.randint(1, 5)):
        path = directory if verb in ON_DIRECTORIES else file
        steps.append((verb, f"case-{case}/{owner}0/log" if verb == "append" else path(), path()))
    return steps


def test_random_calls(seed, capsys, monkeypatch):
    def call(item):
        """Returns the steps that had an effect, and all of those that only look."""
        done, text = [], item[1]
        for verb, path, other in map(str.split, text.split(",")):
            looks = verb in ("read", "stat", "list")
            try:
                if verb in ("write", "append"):
                    with open(path, verb[0]) as file:
                        file.write(text)
                elif verb in ("rename", "move", "link"):
                    (os.link if verb == "link" else os.rename)(path, other)
                elif verb == "symlink":
                    os.symlink("../../target", path)
                else:
                    {"read": lambda path: Path(path).read_text(), "stat": os.stat, "list": os.listdir, "remove": os.remove,
                     "mkdir": os.mkdir, "rmdir": os.rmdir, "rmtree": shutil.rmtree}[verb](path)
            except OSError:
                if not looks:
                    continue
            done += [f"{verb} {name}" for name in ([path, other] if verb in ("rename", "move", "link") and path != other else [path])]
        return [step for step in done if not step.endswith("none")], os.urandom(8)

    def run():
        return list(sheaf.map(call, items, resume="v1", jobs=1 if seed < 10 else 2, batch_size=7))  # the first seeds are repeatable

    monkeypatch.setattr("sheaf._map.short", str)
    rng = random.Random(seed)
    items = [(case, ",".join(map(" ".join, draw(rng, case, owner)))) for case in range(CASES) for owner in OWNERS]
    for case in range(CASES):
        os.mkdir(f"case-{case}")
        for directory in *(owner + "0" for owner in OWNERS), "shared0":
            for name in range(rng.randint(1, 2)):
                write(f"case-{case}/{directory}/{name}", "old")
    write("target", "old")
    first = run()
    capsys.readouterr()
    assert run() == first, capsys.readouterr().err
    assert "warning" not in capsys.readouterr().err

    wanted = []
    for case in range(UNCHANGED, CASES):
        steps = [(index, *step.split()) for index in range(case * len(OWNERS), (case + 1) * len(OWNERS)) for step in first[index][0]]
        if not steps:
            continue
        _, verb, path = rng.choice(steps)
        with contextlib.suppress(FileNotFoundError, FileExistsError):  # its directory is gone
            verbs = change(rng, verb, path)
            wanted += [(index, path) for index, verb, name in steps if name == path and verb in verbs]
    second = run()
    assert second[:UNCHANGED * len(OWNERS)] == first[:UNCHANGED * len(OWNERS)]
    warnings = [line for line in capsys.readouterr().err.splitlines() if line.startswith("warning")]
    missed = [(path, items[index]) for index, path in wanted if second[index] == first[index] and repr(path) not in str(warnings)]
    assert len(wanted) > CASES / 2 and missed == []


def change(rng, verb, path):
    """Returns the operations that depend on the change. Those on a name alone do not depend on the content."""
    if verb == "list" and os.path.isdir(path) and rng.randrange(3):
        write(path + "/new")
        return ["list"]
    if os.path.isfile(path) and not os.path.islink(path) and rng.randrange(2):
        Path(path).write_text("edited")
        return ["read", "stat", "write", "append", "link"]
    if os.path.islink(path) or os.path.isfile(path):
        os.remove(path)
    elif os.path.isdir(path):
        shutil.rmtree(path)
    elif verb in ON_DIRECTORIES:
        os.mkdir(path)
    else:
        Path(path).write_text("added")
    return ON_FILES + ON_DIRECTORIES
