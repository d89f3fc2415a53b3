"""What a loop would do and workers do not is said, with a remedy."""

import os
import subprocess
import sys

import pytest

import sheaf
from conftest import start_script, write
from test_reads import resumer


def stderr_of(text):
    process = start_script(text)
    stderr = process.communicate()[1]
    assert process.returncode == 0, stderr
    return stderr


def test_files_that_a_command_names_in_its_module():
    write("tools/sim.py", "print(open('a.json').read())")
    write("app/__main__.py", "print(open('b.json').read())")
    commands = {"a": [sys.executable, "-m", "tools.sim"], "b": ["sh", "-c", f"'{sys.executable}' -u -m app"]}
    run = resumer(lambda item: (subprocess.check_output(commands[item], text=True).strip(), os.urandom(8)), "ab")
    for name in "a.json", "b.json":
        write(name, "1")
    assert [run()[1], run()[1]] == ["ab", ""]
    write("a.json", "2")
    assert run()[0] == ["2", "1"]
    write("b.json", "2")
    assert run()[0] == ["2", "2"]


def test_log_file_of_the_script():
    quiet, loud = stderr_of("""
        import logging, sys, sheaf
        logging.basicConfig(filename="run.log", level=logging.INFO)
        list(sheaf.map(lambda x: logging.debug("hidden"), [0]))
        print("next", file=sys.stderr)
        list(sheaf.map(lambda x: logging.info("did %s", x), range(4), jobs=2))
        """).split("next\n")
    assert quiet == "" and loud.count("records do not reach 'run.log'") == 1 and "did 3" in loud, loud


@pytest.mark.parametrize("module", ["random", "numpy.random"])
def test_seed_of_the_script(module):
    quiet, loud = stderr_of(f"""
        import sys, {module}, sheaf
        def seeded(x):
            {module}.seed(x)
            return {module}.random()
        list(sheaf.map(lambda x: {module}.random(), [0]))
        {module}.seed(42)
        list(sheaf.map(lambda x: x, [0])), list(sheaf.map(seeded, [0]))
        print("next", file=sys.stderr)
        list(sheaf.map(lambda x: {module}.random(), [0, 1]))
        """).split("next\n")
    assert quiet == "" and loud.count(f"main.py:7: {module}.seed") == 1 and "seed with each item" in loud, loud


def test_seed_that_a_library_would_use():
    assert "numpy.random.seed has no effect" in stderr_of("""
        import numpy, pandas, sheaf
        numpy.random.seed(0)
        list(sheaf.map(lambda n: pandas.Series(range(n)).sample(1).sum(), [9]))
        """)


def test_calls_that_write_one_file(on):
    def append(k):
        with open("rows.csv", "a") as file:
            file.write(str(k))

    results = sheaf.map(append, range(2), on=on, batch_size=1, jobs=1)
    if on in ("local", "slurm"):
        assert list(results) == [None, None]
    else:
        with pytest.raises(sheaf.SheafError, match="different content.*\nwrite a file for each item"):
            list(results)
