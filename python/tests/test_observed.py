"""What calls learn without opening a file, and what they produce."""

import operator
import os
import pickle
import shutil
import subprocess
import sys
import tempfile
from os import readlink
from pathlib import Path

import sheaf
from conftest import run_script, write
from test_reads import resumer


def test_checks_and_links():
    checks = {
        "a": lambda: Path("sidecar").exists(),
        "b": lambda: os.path.getsize("sized"),
        "c": lambda: Path("timed").stat().st_mtime,
        "d": lambda: os.access("tool", os.X_OK),
        "e": lambda: [path.name for path in Path("runs").glob("*.csv")],
        "f": lambda: Path("current/value").resolve().read_text(),
        "g": lambda: readlink("current"),
        "h": lambda: Path("timed").is_file() and os.path.isdir(os.path.realpath("one")) and bool(os.stat("one")),
    }
    for name in "sized", "timed", "tool", "one/value", "two/value":
        write(name, name[:3])
    os.symlink("one", "current")
    run = resumer(lambda item: (checks[item](), os.urandom(8)), "abcdefgh", batch_size=1)
    run()
    assert run()[1] == ""
    for name in "sidecar", "sized", "runs/x.csv", "one/more":
        write(name)
    os.utime("timed", (5, 5))
    os.chmod("tool", 0o755)
    os.remove("current")
    os.symlink("two", "current")
    assert run()[0] == [True, 0, 5, True, ["x.csv"], "two", "two", True]


def test_parent_of_a_link():
    for name in "real/a/x", "real/value", "value":
        write(name, "old")
    os.symlink("real/a", "link")
    run = resumer(lambda item: (Path("link/../value").read_text(), os.urandom(8)), "a")
    run()
    assert run()[1] == ""
    write("real/value", "newer")
    assert run()[0] == ["newer"]


def test_checks_see_only_their_answers():
    def work(item):
        os.makedirs("out", exist_ok=True)
        if not (output := Path("out", item).resolve()).exists():
            output.touch()
        return (Path(item + ".in").exists(), Path("input").is_file() and bool(os.stat("dir"))), os.urandom(8)

    write("input")
    os.mkdir("dir")
    run = resumer(work, "ab")
    run()
    for name in "input", "dir/new", "out/new", "b.in":
        write(name, "new")
    assert run() == ([(False, True), (True, True)], "b")


def test_wrapped_functions_behave_as_before():
    def work(_):
        holder = type("Holder", (), {"stat": os.stat})()
        fd = os.open(".", os.O_RDONLY)
        return (holder.stat(fd) == os.stat(path=".", dir_fd=fd), os.stat in os.supports_dir_fd,
                pickle.loads(pickle.dumps(os.stat)) is os.stat, os.lstat)

    assert list(sheaf.map(work, [0], resume="v1")) == [(True, True, True, os.lstat)]


def test_written_files(on):
    def work(item):
        os.makedirs("out", exist_ok=True)
        with tempfile.NamedTemporaryFile("w", dir="out", delete=False) as file:
            file.write(item)
        os.replace(file.name, f"out/{item}.txt")
        return None, os.urandom(8)

    run = resumer(work, "abc", on=on)
    assert (run()[1], run()[1]) == ("abc", "")
    os.remove("out/a.txt")
    write("out/c.txt", "edited")
    assert (run()[1], Path("out/c.txt").read_text(), run()[1]) == ("ac", "c", "")


def test_shared_and_temporary_files_are_no_outputs():
    def work(item):
        with open("log", "a") as log:
            log.write(item)
        Path("last").write_text(item)
        Path(tempfile.mkdtemp(dir="left"), "file").touch()
        return None, os.urandom(8)

    os.mkdir("left")
    items = ["a", "b"]
    run = resumer(work, items)
    run()
    items.append("c")
    assert run()[1] == "c"
    os.remove("log")
    shutil.rmtree("left")
    assert run()[1] == ""


def test_mode_for_updates_reads():
    def work(item):
        with open(item + ".txt", "r+") as file:
            return (file.read(), item == "b" and file.write("!"))[0], os.urandom(8)

    write("a.txt", "1")
    write("b.txt", "1")
    run = resumer(work, "ab")
    run()
    write("a.txt", "2")
    assert run() == (["2", "1"], "a")


def test_words_of_commands(capsys):
    def work(item):
        command = f"cat '{item} in' >{item}.out; echo >>log"
        subprocess.run(["sh", "-c", command]) if item == "a" else os.system(command)
        return None, os.urandom(8)

    for item in "abcd":
        write(item + " in", "1")
    run = resumer(work, "abcd")
    assert (run()[1], run()[1]) == ("abcd", "")
    assert "4 of 4 items are resumed; not compared: " in capsys.readouterr().err
    write("d in", "2")
    os.remove("c.out")
    assert (run()[1], Path("d.out").read_text()) == ("cd", "2")


def test_files_that_a_command_names_in_its_script():
    write("sim.py", "print(open('my params.json').read())")
    write("tool", "#!/bin/sh\ncat k.txt")
    write("notes.txt", "see other.txt")
    os.chmod("tool", 0o755)
    commands = {"a": [sys.executable, "sim.py"], "b": ["./tool"], "c": ["cat", "notes.txt"]}
    run = resumer(lambda item: (subprocess.check_output(commands[item], text=True).strip(), os.urandom(8)), "abc")
    for name in "my params.json", "k.txt", "other.txt":
        write(name, "1")
    assert run()[1] == "abc"
    write("other.txt", "2")
    assert run()[1] == ""
    write("my params.json", "2")
    assert run()[0][:2] == ["2", "1"]
    write("k.txt", "2")
    assert run()[0][:2] == ["2", "2"]


def test_directories_and_globs_of_commands():
    commands = {"a": "cd d && cat a.txt", "b": "cat d/b*.txt", "c": "cat e/*"}
    for name in "d/a.txt", "d/b.txt", "e/1":
        write(name, "1")
    run = resumer(lambda item: (subprocess.getoutput(commands[item]), os.urandom(8)), "abc")
    assert (run()[1], run()[1]) == ("abc", "")
    for name in "d/a.txt", "d/b.txt", "e/2":
        write(name, "2")
    assert run() == (["2", "2", "12"], "abc")


def test_listing_without_the_outputs_of_calls():
    def work(item):
        Path(f"d/{item}.total").write_text(str(count := len(list(Path("d").glob(item + "*.csv")))))
        return count, os.urandom(8)

    write("d/a1.csv")
    run = resumer(work, "ab")
    assert (run()[1], run()[1]) == ("ab", "")
    os.remove("d/a.total")
    assert run()[1] == "a"
    write("d/b1.csv")
    assert (run(), run()[1]) == (([1, 1], "ab"), "")


def test_inherited_variables(on):
    write("main.py", f"""
        import os, sheaf
        def work(name):
            return os.environ.copy() and os.getenv("SSH_TTY", "")[:0] + os.getenv(name, "none"), os.urandom(8).hex()
        print(*list(sheaf.map(work, ["RATE"], resume="v1", on={on!r}))[0])
        """)

    def run(**env):
        process = subprocess.run([sys.executable, "main.py"], env=os.environ | env, capture_output=True, text=True, check=True)
        return process.stdout.split(), process.stderr

    first = run(SSH_TTY="1", OTHER="1")[0]
    assert run(SSH_TTY="2", OTHER="2")[0] == first
    (value, _), stderr = run(RATE="2")
    assert "every item runs again: ['$RATE']" in stderr
    assert (value, "env=['RATE']" in stderr) == (("2", False) if on in ("local", "slurm") else ("none", True))


def test_time_zone():
    write("main.py", """
        import datetime, sheaf
        print(*sheaf.map(lambda day: datetime.datetime.fromisoformat(day).timestamp(), ["1970-01-02"], resume="v1"))
        """)
    for zone, want in (("UTC", "86400.0\n"), ("JST-9", "54000.0\n")):
        assert subprocess.check_output([sys.executable, "main.py"], env=os.environ | {"TZ": zone}, text=True) == want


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


def test_changed_code_is_named(capsys):
    for content in "12":
        write("table.txt", content)
        list(sheaf.map(operator.neg, [1], resume="v1", with_="table.txt"))
    assert "every item runs again: ['table.txt']" in capsys.readouterr().err


def test_directory_of_a_command(capsys):
    def work(item):
        return subprocess.getoutput(f"grep -rh . logs/{item} | sort; cp logs/{item}/1 out; mktemp -p out >/dev/null"), os.urandom(8)

    for name in "logs/a/1", "logs/a/deep/2", "logs/b/1", "logs/c/1", "out/1":
        write(name, "1")
    run = resumer(work, "abc")
    assert (run()[1], run()[1]) == ("abc", "")
    for name in "logs/a/deep/2", "logs/b/new", "out/summary":
        write(name, "22")
    assert (run(), run()[1]) == ((["1\n22", "1\n22", "1"], "ab"), "")
    assert "warning" not in capsys.readouterr().err


def test_copies_of_the_environment():
    write("main.py", """
        import os, sheaf
        def work(_):
            return dict(os.environ)["RATE"] + "".join(v for k, v in os.environ.items() if k.startswith("APP_")), os.urandom(8).hex()
        print(*list(sheaf.map(work, [0], resume="v1"))[0])
        """)
    runs = [subprocess.check_output([sys.executable, "main.py"], env=os.environ | env, text=True).split()
            for env in ({"RATE": "1"}, {"RATE": "1", "OTHER": "1"}, {"RATE": "2"}, {"RATE": "2", "APP_K": "3"})]
    assert runs[0] == runs[1] and [value for value, _ in runs] == ["1", "1", "2", "23"]


def test_files_that_swap_names():
    for name in "ab":
        write(name, name)
        os.utime(name, (5, 5))
    run = resumer(lambda name: (Path(name).read_text(), os.urandom(8)), "ab")
    run()
    for old, new in "ac", "ba", "cb":
        os.rename(old, new)
    assert run()[0] == ["b", "a"]
