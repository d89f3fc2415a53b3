"""The workers that the Parallel objects of a joblib backend share."""

import os
import threading
import weakref
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from typing import Any

import joblib

from ._executor import Executor, Setup
from ._memmaps import SavedArrays

_THREAD_VARIABLES = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "BLIS_NUM_THREADS", "VECLIB_MAXIMUM_THREADS",
                     "NUMBA_NUM_THREADS", "NUMEXPR_NUM_THREADS")
# Workers start only when calls need them. So on this machine there is room for that many, and a larger n_jobs needs no new executor.
_LOCAL_ROOM = 128


class SharedExecutor(Executor):
    """An executor that runs as many calls at a time as the widest of its users asks for."""

    def __init__(self, max_workers: int | None, setup: Setup | None, options: dict[str, Any]) -> None:
        self.widths: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()
        self._setup = setup
        widths = self.widths  # the thread of a pool must not keep its executor alive
        self._limit = lambda: max(list(widths.values()), default=1)
        super().__init__(max_workers, **options)
        self.room = max(max_workers or 0, self._max_workers)

    def submit_batch(self, batch: Callable[[], Any], arrays: SavedArrays) -> "Future[Any]":
        future = self._submit(batch, (), {}, arrays)
        files = arrays.take_used()
        future.add_done_callback(lambda _: files.clear())
        return future

    def has_setup(self, setup: Setup | None) -> bool:
        if setup is None or self._setup is None:
            return setup is self._setup
        try:
            return setup == self._setup  # it takes the same objects for equal
        except ValueError:  # arrays
            return False


class Workers:
    """Keeps one executor. Another replaces it only for another initializer, or for more workers than it has room for."""

    def __init__(self, options: dict[str, Any]) -> None:
        self._options = options
        self._on = str(options.get("on") or "local")
        self.local = self._on == "local"
        self._executor: SharedExecutor | None = None
        self._lock = threading.RLock()

    def count_slots(self, threads: int | None) -> int:
        """Returns how many calls the target runs at a time by default."""
        if self._options.get("jobs"):
            return int(self._options["jobs"])
        if self.local:
            return max(int(joblib.cpu_count()) // int(self._options.get("cores") or 1), 1)
        with self._lock:
            return (self._executor or self.get(1, threads, None))._max_workers

    def get(self, width: int, threads: int | None, setup: Setup | None) -> SharedExecutor:
        with self._lock:
            if self._executor is None or not self._executor.has_setup(setup):
                self._start(self._first_room(width), width, threads, setup)
            assert self._executor
            if width > self._executor.room and not self._on.startswith("ssh:"):  # hosts do not grow
                self._start(width, width, threads, setup)
            return self._executor

    def _first_room(self, width: int) -> int | None:
        if self._options.get("jobs") or self._options.get("rate"):  # the slots share the rate
            return max(width, int(self._options.get("jobs") or 1))
        return max(width, _LOCAL_ROOM) if self.local else None

    def _start(self, room: int | None, width: int, threads: int | None, setup: Setup | None) -> None:
        self._executor = SharedExecutor(room, setup, {**self._options, "env": self._variables(width, threads)})

    def _variables(self, width: int, explicit_threads: int | None) -> list[str]:
        """Returns the option `env`, with limits that keep the threads of all workers together within their cores."""
        threads = self._options.get("cores") or 1
        if self.local:
            threads = max(joblib.cpu_count() // width, threads)
        limits = {name: explicit_threads or os.environ.get(name, threads) for name in _THREAD_VARIABLES}
        given = self._options.get("env") or []
        if isinstance(given, Mapping):
            given = [f"{name}={value}" for name, value in given.items() if value is not None]
        elif isinstance(given, str):
            given = [given]
        names = {entry.partition("=")[0] for entry in given}
        return [*given, *(f"{name}={value}" for name, value in limits.items() if name not in names)]

    def abort(self, executor: SharedExecutor) -> None:
        """Kills the workers of an executor."""
        with self._lock:
            if self._executor is executor:
                self._executor = None
        executor._interrupt()
        executor.shutdown()
