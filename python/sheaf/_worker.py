"""The worker, and the files that it exchanges with the caller.

It runs as a script on nodes that have neither this package nor, perhaps, the caller's version of Python. So it imports only the standard
library until it has checked the version, and then the copy of cloudpickle beside it.

A batch is a file of pickles, each after its length. Each attempt at a partition writes a file with a record for each item.
"""

from __future__ import annotations

import faulthandler
import functools
import io
import json
import os
import pickle
import struct
import sys
from typing import IO, Any, Iterator, NamedTuple

LENGTH = struct.Struct("<Q")
HEADER = struct.Struct("<BQQQB")  # the status, and the lengths of the other fields of a Record

RETURNED = 0  # the payload is the pickle of the result
RAISED = 1  # it is the pickle of the traceback and of the exception's pickle
FATAL = 2  # likewise, but no item can run
SKIPPED = 3  # the caller has the record with this key

_PLAIN = frozenset([type(None), bool, int, float, str, bytes])


class Record(NamedTuple):
    status: int
    payload: bytes
    stdout: bytes = b""
    stderr: bytes = b""
    key: bytes = b""  # for resuming, if only the worker knows it

    def write(self, file: IO[bytes]) -> None:
        file.write(HEADER.pack(self.status, len(self.payload), len(self.stdout), len(self.stderr), len(self.key)))
        file.writelines(self[1:])


def read_records(file: IO[bytes]) -> Iterator[Record]:
    for header in iter(lambda: file.read(HEADER.size), b""):
        status, payload, stdout, stderr, key = HEADER.unpack(header)
        yield Record(status, file.read(payload), file.read(stdout), file.read(stderr), file.read(key))


def read_pickles(file: IO[bytes]) -> Iterator[bytes]:
    for header in iter(lambda: file.read(LENGTH.size), b""):
        yield file.read(LENGTH.unpack(header)[0])


def result_name(run: str, partition: object, attempt: object) -> str:
    return f"{run}-{partition}-{attempt}"


def dumps(value: object) -> bytes:
    if type(value) in _PLAIN:
        return pickle.dumps(value, pickle.HIGHEST_PROTOCOL)
    import cloudpickle
    return bytes(cloudpickle.dumps(value))


class Tap(io.RawIOBase):
    """Writes to a file descriptor, or holds what an item of a batch prints."""

    def __init__(self, fd: int) -> None:
        self.fd = fd
        self.held: list[bytes] | None = None

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self.fd

    def write(self, data: Any) -> int:
        view = memoryview(data).cast("B")
        size = len(view)
        if self.held is not None:
            self.held.append(bytes(view))
            return size
        while view:
            view = view[os.write(self.fd, view):]
        return size

    def take(self) -> bytes:
        if not self.held:
            return b""
        held, self.held = self.held, []
        return b"".join(held)


class Worker:
    def __init__(self, lib: str) -> None:
        with open(os.path.join(lib, "task.json")) as file:
            self.task = json.load(file)
        self.lib, self.cwd = lib, os.getcwd()
        self.main_classes = set(self.task["main_classes"])
        self.taps = Tap(1), Tap(2)
        sys.stdout, sys.stderr = (io.TextIOWrapper(tap, "utf-8", "backslashreplace", write_through=True)  # type: ignore[arg-type]
                                  for tap in self.taps)
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=lambda: self.hold(False))
        self.fatal: Record | None = None
        try:
            self.function = self.load()
        except BaseException as error:
            self.fatal = self.failure(FATAL, error)

    def load(self) -> Any:
        ours, theirs = "%d.%d" % sys.version_info[:2], self.task["version"]
        if ours != theirs:
            raise RuntimeError(f"the node has Python {ours} ({sys.executable}), but the caller has {theirs}\n"
                               f'name another with interpreter="python{theirs}", or install it with python=True and .python-version')
        import cloudpickle
        sys.path[:1] = [os.path.abspath(entry) for entry in self.task["path"]]
        worker = self

        class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]
            def reducer_override(self, obj: object) -> Any:
                # The caller has these classes. Copies would replace their methods, or differ from those of a resumed script.
                if isinstance(obj, type) and obj.__module__ == "__main__" and obj.__qualname__ in worker.main_classes:
                    import pkgutil
                    return pkgutil.resolve_name, ("__main__:" + obj.__qualname__,)
                return super().reducer_override(obj)

        self.pickler = Pickler
        if self.task["kind"] == "calls":
            return self.call
        if self.task["kind"] == "urls" and self.task["resume"]:
            with open(os.path.join(self.lib, "finished"), "rb") as file:
                self.finished = set(read_pickles(file))
        with open(os.path.join(self.lib, "function"), "rb") as file:
            function = pickle.load(file)
        return function() if makes_callables(function) else function

    def call(self, call: tuple[bytes, bool, bytes, list[str]]) -> Any:
        """Runs a call of an Executor."""
        function, keep, arguments, main_classes = call
        self.main_classes = set(main_classes)
        args, kwargs = pickle.loads(arguments)
        loaded = load_and_keep(function) if keep else pickle.loads(function)
        return loaded(*args, **kwargs)

    def dumps(self, value: object) -> bytes:
        if type(value) in _PLAIN:
            return dumps(value)
        file = io.BytesIO()
        self.pickler(file).dump(value)
        return file.getvalue()

    def failure(self, status: int, error: BaseException) -> Record:
        import traceback
        frames = error.__traceback__
        while frames and frames.tb_frame.f_globals is globals():
            frames = frames.tb_next
        text = "".join(traceback.format_exception(type(error), error, frames))
        try:
            pickled = self.dumps(error)
        except Exception:
            pickled = b""  # the caller makes do with the text
        return Record(status, pickle.dumps((text, pickled), 4))

    def hold(self, on: bool) -> None:
        for tap in self.taps:
            tap.held = [] if on else None

    def attempt(self, item: str | bytes) -> Record:
        try:
            if isinstance(item, str):  # it may be relative
                os.chdir(self.cwd)
            value = self.function(item if isinstance(item, str) else pickle.loads(item))
        except BaseException as error:
            return self.failure(RAISED, error)
        try:
            return Record(RETURNED, self.dumps(value))
        except Exception as error:
            return self.failure(RAISED, pickle.PicklingError(f"cannot pickle the result, a {type(value).__name__}: {error}"))

    def run(self, item: str | bytes, request: dict[str, Any]) -> Record:
        if self.fatal:
            return self.fatal
        key = b""
        if self.task["kind"] == "urls" and self.task["resume"]:
            key = content_key(str(item), request["inputs"])
            if key in self.finished:
                return Record(SKIPPED, b"", key=key)
        for _ in range(self.task["retries"] + 1):
            record = self.attempt(item)
            stdout, stderr = self.taps[0].take(), self.taps[1].take()
            if record.status == RETURNED:
                break
        return Record(record.status, record.payload, stdout, stderr, key)

    def handle(self, request: dict[str, Any]) -> None:
        os.chdir(self.cwd)
        os.environ.update(request.get("env") or {})
        name = result_name(*(os.environ["SHEAF_" + name] for name in ("JOB_ID", "PARTITION_INDEX", "ATTEMPT")))
        items = request["items"]
        if self.task["kind"] in ("values", "calls"):
            with open(items[0], "rb") as batch:
                items = list(read_pickles(batch))
        os.makedirs(self.task["results"], exist_ok=True)
        with open(os.path.join(self.task["results"], name), "wb") as results:
            self.hold(len(items) > 1)  # the log of a single item survives a crash
            for item in items:
                self.run(item, request).write(results)
            self.hold(False)


def makes_callables(function: object) -> bool:
    """Reports whether it is a class whose instances are callable, perhaps with arguments."""
    if isinstance(function, functools.partial):
        return makes_callables(function.func)
    return isinstance(function, type) and any("__call__" in vars(base) for base in function.__mro__)


@functools.lru_cache(maxsize=16)
def load_and_keep(function: bytes) -> Any:
    """Loads a function whose globals last from call to call, like those of a module."""
    return pickle.loads(function)


def content_key(path: str, inputs: dict[str, str]) -> bytes:
    """Returns a digest of the local copy of a URL, and of its path within its input."""
    import hashlib
    names = [f"{name}/{os.path.relpath(path, root)}" for name, root in sorted(inputs.items()) if (path + "/").startswith(root + "/")]
    digest = hashlib.sha256(os.fsencode(names[0] if names else path) + b"\0")
    with open(path, "rb") as file:
        for chunk in iter(lambda: file.read(1 << 20), b""):
            digest.update(chunk)
    return digest.digest()


def main() -> None:
    faulthandler.enable(2)
    with open(os.environ["SHEAF_WORKER_IN"]) as requests, open(os.environ["SHEAF_WORKER_OUT"], "w", buffering=1) as replies:
        worker = Worker(os.path.dirname(os.path.abspath(__file__)))
        replies.write('{"ready":1}\n')
        for line in requests:
            request = json.loads(line)
            worker.handle(request)
            replies.write(json.dumps({"id": request["id"], "exit_code": 0}) + "\n")


if __name__ == "__main__":
    main()
