"""A process of `agent run -feed`, which stops its tasks when its stdin ends: at the latest with this interpreter."""

import atexit
import base64
import codecs
import contextlib
import itertools
import json
import os
import pickle
import queue
import re
import shutil
import subprocess
import sys
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import IO, Any, NoReturn

from . import _agent, _pace, _variables, _worker
from ._errors import CrashError, OutOfMemoryError, RemoteTraceback, SheafError, TaskTimeoutError
from ._scratch import Scratch
from ._show import show, warned
from ._worker import Record

Event = dict[str, Any]

# The end of a crashed task's stderr that its exception quotes.
_MAX_QUOTED_BYTES = 2000
_CRASHES = {"memory": OutOfMemoryError, "timeout": TaskTimeoutError, "return": SheafError}
_WORKER_HINTS = (_worker.STATE_HINT, _worker.PATH_HINT, _worker.settings.SCRIPT_HINT, _worker.copies.LOG_HINT)
_CONFLICT_HINT = "write a file for each item, or return the values and write them in the script"
_WORKER_WARNING = re.compile(f"warning: .*\n({'|'.join(map(re.escape, _WORKER_HINTS))})\n")


class Session:
    """Runs lists of items with one worker on one target. `events` ends with one of the type "exit"."""

    def __init__(self, options: Mapping[str, Any]) -> None:
        self._options = dict(options)
        self.quiet = bool(self._options.pop("quiet", False))
        rate = self._options.pop("rate", None)
        self._calls_per_second = None if rate is None else _pace.parse_rate(rate)
        warned.clear()
        self._program = _agent.find()
        self._on = str(options.get("on") or "local")
        self.local = self._on == "local"
        shared = bool(options.get("shared_fs")) or self._on.startswith("slurm")
        self.in_place = self.local or shared
        self._inherits_variables = (self.local or self._on.startswith("slurm")) and not options.get("image")
        self._left_behind: dict[str, bool] = {}
        self.events: "queue.SimpleQueue[Event]" = queue.SimpleQueue()
        self.on_ended: Callable[[Event], None] | None = None  # gets those events at once, in another thread
        self.slots, self.resumes = 1, False
        self._ids = itertools.count(1)
        self._warnings: set[str] = set()
        self.forked = False  # this process is a child of the one that has the session
        self._process: subprocess.Popen[bytes] | None = None
        self._readers: list[threading.Thread] = []
        self._stdin_lock, self._stderr_lock = threading.Lock(), threading.Lock()
        self._held: list[str] | None = []  # stderr until the binary is ready
        self._reports: set[bytes] = set()
        self.used: set[str] = set()  # the packages and the $variables that workers have used, until a store takes them
        self.scratch = Scratch(self.local, shared)
        atexit.register(self.close)
        _sessions.add(self)

    def start(self, kind: str, resume: bool = False, spread: bool = False, has_channels: bool = False) -> None:
        """Starts the binary, and returns when it takes requests."""
        options, self.resumes = self._options, resume
        uses_this_python = self.in_place and not options.get("python") and not options.get("conda")
        interpreter = options.pop("interpreter", None) or (sys.executable if uses_this_python else "python3")
        worker = self.scratch.add_worker()
        flags = _agent.flags(options) + ([] if self.in_place else ["-with", os.path.dirname(worker)])
        flags += _variables.hash_seed(options)
        # Ctrl-C is for this process to handle. ssh may need the terminal for a password.
        self._process = subprocess.Popen([self._program, "run", "-feed", "-worker", *flags, "--", os.fspath(interpreter), worker],
                                         stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                         pass_fds=self.scratch.watchdog_fds,
                                         env={**_agent.environment(options), "SHEAF_FEED_CODES": "1"},
                                         start_new_session=not self._on.startswith("ssh:"))
        for read in self._read_stderr, self._read_stdout:
            self._readers.append(threading.Thread(target=read, args=(self._process,), name="sheaf", daemon=True))
            self._readers[-1].start()
        event = self.events.get()
        if event["type"] != "ready":
            _agent.check_keywords(event["error"], options)
            self.fail(event)
        self.slots = event.get("slots", 1)
        self._left_behind = {} if self._inherits_variables else _variables.left_behind(options)
        shared = options.get("with_") or []
        sent = [os.fspath(path) for path in ([shared] if isinstance(shared, (str, os.PathLike)) else shared)]
        self.scratch.write_task(sent, bool(options.get("conda") or options.get("python")), kind=kind, resume=resume, cwd=os.getcwd(),
                                spread=spread, variables=_variables.changed(options),
                                retries=int(options.get("retries") or 0), has_timeout=bool(options.get("timeout")),
                                has_channels=has_channels, left_behind=self._left_behind,
                                interval=self.slots / self._calls_per_second if self._calls_per_second else 0)
        with self._stderr_lock:
            show("stderr", "".join(self._held or []))
            self._held = None

    def _read_stderr(self, process: "subprocess.Popen[bytes]") -> None:
        assert process.stderr
        with process.stderr:
            repeated = False
            for line in (_agent.advice(data.decode(errors="replace")) for data in process.stderr):
                with self._stderr_lock:
                    if self._held is not None:
                        self._held.append(line)
                    elif line not in self._warnings or not (repeated or line.startswith("warning: ")):  # each run repeats them
                        show("stderr", line)
                    repeated = line.startswith("warning: ") and line in self._warnings
                    self._warnings.add(line)

    def _read_stdout(self, process: "subprocess.Popen[bytes]") -> None:
        assert process.stdout
        try:
            with process.stdout:
                for line in process.stdout:
                    event = json.loads(line)
                    if event["type"] in ("stdout", "stderr"):
                        with open(self._log(event, event["type"]), "ab") as log:
                            log.write(base64.b64decode(event["data"]))
                        continue
                    if event["type"] == "ended" and self.on_ended:
                        self.on_ended(event)
                    self.events.put(event)
            code = process.wait()
            self._readers[0].join(1)  # a child of the binary may hold its stderr
            error = _agent.message("".join(self._held or [])) or f"{self._program} exited with code {code}"
        except Exception as e:
            error = f"cannot read the output of {self._program}: {e}"
        self.events.put({"type": "exit", "id": 0, "error": error})

    def sees(self, path: str) -> bool:
        """Reports whether workers can open a file of this machine. Other machines are known to share only the working directory's disk."""
        if self.local:
            return True
        return self.in_place and os.stat(path).st_dev == os.stat(".").st_dev

    def fail(self, event: Event) -> NoReturn:
        if "invalid request on standard input" in event["error"]:  # what every release says about a field that it does not know
            raise SheafError(f"{self._program} is older than this package: {event['error']}\n"
                             "install the same version of both; SHEAF_AGENT can name the program")
        raise SheafError(_agent.advice(event["error"]))

    def request(self, paths: Iterable[str] | None = None, **fields: Any) -> int:
        """Sends a request, and returns the ID that its events have."""
        fields["id"] = number = next(self._ids)
        if self._calls_per_second:  # each slot has its share of the rate, so nodes that join later must add none
            fields.setdefault("j", self.slots)
        if paths is not None:
            fields["items"] = encode_names(map(os.fsencode, paths))
        assert self._process and self._process.stdin
        with self._stdin_lock, contextlib.suppress(OSError, ValueError):  # then "exit" follows
            self._process.stdin.write(json.dumps(fields).encode())
            self._process.stdin.write(b"\n")
            self._process.stdin.flush()
        return number

    def query(self, **fields: Any) -> bytes:
        """Returns the data of a request that runs nothing. No other request may be open."""
        return base64.b64decode(self.ask(**fields).get("data", ""))

    def ask(self, **fields: Any) -> Event:
        self.request(**fields)
        event = self.events.get()
        if "error" in event:
            self.fail(event)
        return event

    def _log(self, event: Event, stream: str) -> str:
        return self.scratch.path("logs", f"{event['id']}-{event['partition']}.{stream}")

    def records(self, ended: Event) -> Iterator[Record]:
        """Returns the records of a partition that has succeeded."""
        return self.read_result(result_of(ended))

    def read_result(self, name: str) -> Iterator[Record]:
        with open(self.scratch.path("results", name), "rb") as file:
            for header in iter(lambda: file.read(_worker.HEADER.size), b""):
                status, *sizes = _worker.HEADER.unpack(header)
                record = Record(status, *map(file.read, sizes))
                if status != _worker.USED:
                    yield record
                elif record.payload not in self._reports:
                    self._reports.add(record.payload)
                    self._note_use(*pickle.loads(record.payload))

    def _note_use(self, packages: list[str], variables: dict[str, bool]) -> None:
        """Warns of the variables that libraries have missed. They may be secret, so they are not sent unasked."""
        self.used.update(packages, ("$" + name for name in variables))
        missed = sorted(name for name, missing in variables.items() if missing and name in self._left_behind and name not in self._warnings)
        if missed:
            self._warnings.update(missed)
            show("stderr", f"warning: workers do not get these environment variables: {', '.join(missed)}; send them with env={missed}\n")

    def show_logs(self, ended: Event) -> None:
        for stream in "stdout", "stderr":
            with contextlib.suppress(FileNotFoundError), open(self._log(ended, stream), "rb") as log:
                self.show_file(stream, log)

    def show_file(self, stream: str, log: IO[bytes]) -> None:
        for text in codecs.iterdecode(iter(lambda: log.read(1 << 16), b""), "utf-8", "surrogateescape"):
            self.show(stream, text)

    def extend_log(self, ended: Event, stream: str, more: IO[bytes]) -> None:
        with open(self._log(ended, stream), "ab") as log:
            shutil.copyfileobj(more, log)

    def show(self, stream: str, text: str) -> None:
        """Prints the output of a task, without the warnings that another worker has given."""
        def once(match: re.Match[str]) -> str:
            repeated = match[0] in self._warnings
            self._warnings.add(match[0])
            return "" if repeated else match[0]

        show(stream, _WORKER_WARNING.sub(once, text) if stream == "stderr" else text)

    def has_logs(self, ended: Event) -> bool:
        return any(os.path.exists(self._log(ended, stream)) for stream in ("stdout", "stderr"))

    def read_log(self, ended: Event, stream: str, limit: int) -> bytes:
        """Returns at most the last `limit` bytes of a log."""
        with contextlib.suppress(FileNotFoundError), open(self._log(ended, stream), "rb") as log:
            log.seek(max(os.fstat(log.fileno()).st_size - limit, 0))
            return log.read()
        return b""

    def crash(self, ended: Event, name: str) -> SheafError:
        """Returns the exception for a partition that has failed."""
        text = re.sub(f'"{re.escape(self.scratch.name)}/items/([^"]+)"', lambda match: match[1].replace("-", " "), ended["error"])
        error = _CRASHES.get(ended["failure"], CrashError)(f"{name}: {_agent.keywords(text)}")
        if "<<still-open>>" in text or "did not travel" in text:
            error = SheafError(f"{name}: {_agent.advice(text)}")
        elif ended.get("code") == "conflict":
            error = SheafError(f"{name}: {_agent.advice(text)}\n{_CONFLICT_HINT}")
        if stderr := self.read_log(ended, "stderr", _MAX_QUOTED_BYTES):
            error.__cause__ = RemoteTraceback("the end of its stderr:\n" + stderr.decode(errors="replace").rstrip())
        return error

    def discard(self, ended: Event) -> None:
        """Removes the files of a partition."""
        for path in self.scratch.path("results", result_of(ended)), self._log(ended, "stdout"), self._log(ended, "stderr"):
            with contextlib.suppress(FileNotFoundError):
                os.remove(path)

    def stop(self) -> None:
        """Stops all runs, and waits until their tasks are gone."""
        if process := self._process:
            self.request(stop=True)  # a child that a library has forked may hold the pipe open
            with self._stdin_lock, contextlib.suppress(OSError):
                assert process.stdin
                process.stdin.close()
            if self._held is not None:  # it reads no requests yet
                process.terminate()
            process.wait()
            if self._readers:
                self._readers[-1].join()

    def is_reader(self) -> bool:
        """Reports whether this thread must not wait for the binary, which may be waiting for it."""
        return threading.current_thread() in self._readers

    def disown(self) -> None:
        """In a forked child, releases the pipes whose end means that the parent is gone."""
        self.forked = True
        stdin = self._process and self._process.stdin
        with open(os.devnull, "wb") as null:
            for fd in self.scratch.watchdog_fds + ([stdin.fileno()] if stdin and not stdin.closed else []):
                os.dup2(null.fileno(), fd, inheritable=False)

    def close(self) -> None:
        if self.forked:
            return
        _sessions.discard(self)
        atexit.unregister(self.close)
        try:
            self.stop()
        finally:
            self.scratch.remove()


def result_of(ended: Event) -> str:
    """Returns the name of the result of a partition."""
    return _worker.result_name(ended["run"], ended["partition"], ended.get("attempt"))


def encode_names(names: Iterable[bytes]) -> str:
    """Returns a list in the form of a request."""
    joined = bytearray()
    for name in names:  # join would hold all of them twice
        joined += name + b"\0"
    return base64.b64encode(joined).decode()


_sessions: "weakref.WeakSet[Session]" = weakref.WeakSet()  # the open ones


def _after_fork() -> None:
    while _sessions:
        _sessions.pop().disown()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def load_error(record: Record, name: str, loads: Callable[[bytes], Any]) -> BaseException:
    """Returns the exception of a call, with its traceback as the cause."""
    text, pickled = pickle.loads(record.payload)
    try:
        error: BaseException = loads(pickled)
    except Exception:
        lines = text.rstrip().splitlines()
        start = max((i + 1 for i, line in enumerate(lines) if line.startswith("  ")), default=0)
        error = SheafError(f"{name}: " + "\n".join(lines[start:]))
    hint = ""
    if isinstance(error, ModuleNotFoundError):
        hint = '\ninstall it on the nodes with python=True or conda="environment.yml"; send your own modules with project=[".", DIR]'
    elif isinstance(error, pickle.PicklingError) and re.search(r"(on|as) __main__\b", str(error)):
        hint = "\nworkers do not run your script, so pickle and multiprocessing cannot find what it defines; move that to a module"
    error.__cause__ = RemoteTraceback(f"{name} failed:\n{text.rstrip()}{hint}")
    if hasattr(error, "add_note") and not isinstance(error, SheafError):
        error.add_note(f"in {name}{hint}")
    return error


def unpicklable(what: str, cause: Exception) -> pickle.PicklingError:
    error = pickle.PicklingError(f"cannot pickle {what}: {cause}")
    error.__cause__ = cause
    return error


def unloadable(name: str, cause: Exception) -> pickle.UnpicklingError:
    error = pickle.UnpicklingError(f"cannot unpickle the result of {name}: {cause!r}")
    error.__cause__ = cause
    return error
