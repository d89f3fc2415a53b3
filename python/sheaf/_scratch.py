"""The directory with the worker, the batches and the results of a session."""

import contextlib
import glob
import json
import linecache
import multiprocessing
import os
import shutil
import subprocess
import sys
import tempfile
import time
from typing import Any

import cloudpickle

from . import _worker
from ._installed import is_installed, is_of_interpreter

_PREFIX = ".sheaf-python-"
# An unlocked directory that is younger may be about to be locked.
_MIN_ORPHAN_SECONDS = 60


def main_classes() -> list[str]:
    """Returns the names of the classes that the script or notebook defines."""
    values = list(vars(sys.modules["__main__"]).items())
    return [name for name, value in values if issubclass(type(value), type) and value.__qualname__ == name]


def _may_travel(entry: str, sent: list[str]) -> bool:
    """Reports whether an entry of sys.path has files that travel. A call that searched any other would fail for missing it."""
    def is_within(path: str, directory: str) -> bool:
        return os.path.join(os.path.abspath(path), "").startswith(os.path.join(os.path.abspath(directory), ""))

    modules = [file for module in list(sys.modules.values()) if isinstance(file := getattr(module, "__dict__", {}).get("__file__"), str)]
    return any(is_within(entry, path) for path in [".", *sent]) or any(is_within(path, entry) for path in [".", *sent, *modules])


def _is_own_code(entry: str, sent: list[str]) -> bool:
    """Reports whether an entry of sys.path has the user's modules, and no libraries that would replace those of an environment."""
    inherited = [os.path.abspath(path) for path in os.environ.get("PYTHONPATH", "").split(os.pathsep) if path]
    is_library = os.path.abspath(entry) in inherited and not _may_travel(entry, sent)
    return not (is_library or is_installed(entry) or is_of_interpreter(entry))


class Scratch:
    """For other machines it is in the working directory, from where files travel or are shared."""

    def __init__(self, local: bool, shared: bool) -> None:
        parent = tempfile.gettempdir() if local else os.getcwd()
        _remove_orphans(parent)
        self.root = tempfile.mkdtemp(prefix=_PREFIX, dir=parent)
        self.name = self.root if local else os.path.basename(self.root)  # for tasks
        self._local, self._in_place = local, local or shared
        # After kill -9 the watchdog removes the directory, once the binary, which inherits the pipe, has stopped the tasks.
        self._watchdog = None if sys.platform == "win32" else subprocess.Popen(
            ["/bin/sh", "-c", 'read _; command -p rm -rf "$0"', self.root], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL, start_new_session=True)
        self.watchdog_fds = [self._watchdog.stdin.fileno()] if self._watchdog and self._watchdog.stdin else []
        self._lock = open(self.path(".gitignore"), "w")
        _try_lock(self._lock.fileno())
        print("*", file=self._lock, flush=True)
        self.write(".sheafignore", b"*\n")  # no warning names these files
        for name in "lib", "items", "results", "logs":
            os.mkdir(self.path(name))
        if shared and not local:  # the agent's user may write where it may in the working directory
            for name in "", "results":
                os.chmod(self.path(name), os.stat(parent).st_mode & 0o7777 | 0o700)

    def path(self, *names: str) -> str:
        return os.path.join(self.root, *names)

    def write(self, name: str, *parts: bytes) -> str:
        """Writes a file, and returns its name for tasks."""
        with open(self.path(name), "wb") as file:
            file.writelines(parts)
        return f"{self.name}/{name}"

    def write_task(self, sent: list[str], has_environment: bool = False, **task: Any) -> None:
        """Writes the settings of the worker. sent has the paths of `with_`. With has_environment, workers have their own packages."""
        if self._in_place:
            path = [os.path.abspath(entry) for entry in sys.path if not has_environment or _is_own_code(entry, sent)]
        else:
            path = [os.path.relpath(entry or ".").replace(os.sep, "/") for entry in sys.path
                    if not is_installed(entry) and not is_of_interpreter(entry) and _may_travel(entry, sent)]
        task.update(version="%d.%d" % sys.version_info[:2], path=path, main_classes=main_classes(), results=self.name + "/results")
        task.update(argv=sys.argv, local=self._local, in_place=self._in_place)
        script = getattr(sys.modules["__main__"], "__file__", None)
        if task["resume"] and isinstance(script, str):  # it may have secrets, so it stays on this file system
            task["script"] = script, linecache.getlines(script) if self._in_place else []
        task["authkey"] = multiprocessing.current_process().authkey.hex() if self._local else ""  # only there the directory is private
        self.write("lib/task.json", json.dumps(task).encode())

    def add_worker(self) -> str:
        """Writes the worker, and returns its name for tasks."""
        source, copy = os.path.dirname(cloudpickle.__file__), self.path("lib", "cloudpickle")
        if self._local:
            os.symlink(source, copy)
        else:
            shutil.copytree(source, copy, ignore=shutil.ignore_patterns("__pycache__"))
        for name in _worker.HELPERS:
            shutil.copyfile(os.path.join(os.path.dirname(__file__), f"_{name}.py"), self.path("lib", f"sheaf_{name}.py"))
        with open(_worker.__file__, "rb") as file:
            return self.write("lib/sheaf-worker.py", file.read())

    def remove(self) -> None:
        self._lock.close()
        shutil.rmtree(self.root, ignore_errors=True)
        if self._watchdog:
            with self._watchdog:
                self._watchdog.kill()


def _try_lock(fd: int) -> bool:
    if sys.platform == "win32":
        return False
    import fcntl
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        return False
    return True


def _remove_orphans(parent: str) -> None:
    """Removes the directories whose watchdogs were killed too."""
    for path in glob.glob(os.path.join(glob.escape(parent), _PREFIX + "*")):
        with contextlib.suppress(OSError), open(os.path.join(path, ".gitignore"), "r+") as lock:
            if time.time() - os.fstat(lock.fileno()).st_mtime > _MIN_ORPHAN_SECONDS and _try_lock(lock.fileno()):
                shutil.rmtree(path, ignore_errors=True)
