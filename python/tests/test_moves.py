"""Finished calls stay finished when their directory is renamed, and when nothing that they use has changed."""

import os
from pathlib import Path

import pytest

from conftest import resumer, run_script, write


def rename(work, name):
    work.rename(work.with_name(name))
    os.chdir(work.with_name(name))
    return work.with_name(name)


def test_requests_after_a_rename(work):
    write("prompt", "Hi")
    run = resumer(lambda n: (Path("prompt").read_text() + str(n), os.urandom(8)), [1, 2])
    assert run() == (["Hi1", "Hi2"], "12")
    rename(work, "moved")
    assert run() == (["Hi1", "Hi2"], "")
    write("prompt", "Ho")
    assert run() == (["Ho1", "Ho2"], "12")


@pytest.mark.parametrize("kind", [str, Path])
def test_results_that_mention_the_directory(work, kind):
    run = resumer(lambda n: (kind(os.path.abspath("x")) if n == 1 else "", os.urandom(8)), [1, 2])
    run()
    moved = rename(work, "moved")
    assert run() == ([kind(moved / "x"), ""], "1")
    assert run()[1] == ""


def test_mention_repeats_no_edit(work):
    def edit(name):
        write(name, Path(name).read_text() + "x")
        return os.path.abspath(name), os.urandom(8)

    write("a")
    run = resumer(edit, ["a"])
    run()
    rename(work, "moved")
    assert run()[1] == "" and Path("a").read_text() == "x"


def test_variables_of_openmp(monkeypatch):
    run = resumer(lambda n: (n, os.urandom(8)), [1])
    run()
    monkeypatch.setenv("kmp_init_at_fork".upper(), "FALSE")  # it would count if this file had its name
    assert run()[1] == ""


def test_traceback_is_no_input():
    script = """
        import os, sheaf, warnings
        failed = []
        def ask(n):
            warnings.warn("slow")
            if not failed:
                failed.append(n)
                raise OSError("500")
            return os.urandom(8).hex()
        print(*sheaf.map(ask, range(2), jobs=1, retries=1, resume="ask"))
        """
    assert run_script(script) == run_script(script + "# a comment")
