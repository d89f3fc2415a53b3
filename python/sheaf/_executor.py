"""sheaf.Executor."""

import atexit
import concurrent.futures
import contextlib
import functools
import itertools
import os
import pickle
import queue
import sys
import threading
import types
import weakref
from collections import deque
from collections.abc import Callable
from concurrent.futures import BrokenExecutor, Future
from typing import Any, ParamSpec, TypeVar

from . import _channels, _futures, _worker
from ._errors import short
from ._futures import Call
from ._memmaps import SavedArrays, Sharer
from ._runs import Runs
from ._scratch import main_classes
from ._session import Session, unpicklable
from ._state import LargeValues, Survey, is_own
from ._undone import Copied

P = ParamSpec("P")
R = TypeVar("R")
Setup = tuple[Callable[..., Any], tuple[Any, ...]]  # a function that each worker calls first, and its arguments

# After this time without a call, workers count as idle for the agent, which ends them half a minute later.
_IDLE_SECONDS = 1


class Executor(concurrent.futures.Executor):
    """A `concurrent.futures.Executor`. `max_workers` is by default what the target offers.

    `options` are those of `sheaf.map` for the target, resources and retries. Unlike in a ProcessPoolExecutor, a crash fails only its own
    future.
    """

    # A subclass may set these.
    _setup: Setup | None = None
    _limit: Callable[[], int] | None = None  # returns how many calls may run at a time

    def __init__(self, max_workers: int | None = None, **options: Any) -> None:
        if options.get("resume"):
            raise TypeError("unexpected keyword argument 'resume'\nonly sheaf.map resumes")
        if max_workers is not None:
            if max_workers <= 0:
                raise ValueError("max_workers must be greater than 0")
            options["jobs"] = max_workers
        self._options, self._closed = options, False
        self._lock = threading.RLock()
        self._pools = [_Pool(options, None, self._setup, self._limit)]  # the last one takes calls
        self._max_workers = self._pools[0].slots  # Dask reads it
        weakref.finalize(self, _release, self._pools)

    def submit(self, fn: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> "Future[R]":
        return self._submit(fn, args, kwargs, None)

    def _submit(self, fn: Callable[..., R], args: Any, kwargs: Any, saved: SavedArrays | None) -> "Future[R]":
        with self._lock:
            pool = self._pools[-1]
            if not self._closed and pool.is_outdated():
                pool = self._replace_pool()
            while (future := pool.submit(fn, args, kwargs, saved)) is None:
                pool = self._replace_pool()
            return future

    def _replace_pool(self) -> "_Pool":
        """Starts new workers for the next calls. The present ones finish theirs first."""
        old = self._pools[-1]
        new = _Pool(self._options, old.thread, self._setup, self._limit)
        self._pools[:] = [pool for pool in self._pools if pool.thread.is_alive()] + [new]
        old.shutdown(wait=False)
        return new

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        with self._lock:
            self._closed = True
        for pool in self._pools:
            pool.shutdown(wait=False, cancel_futures=cancel_futures)
        if wait and all(pool.thread is not threading.current_thread() for pool in self._pools):
            try:
                self._pools[-1].thread.join()
            except KeyboardInterrupt:
                self._interrupt()
                raise

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: types.TracebackType | None) -> None:
        if isinstance(error, KeyboardInterrupt):
            names = [name for pool in self._pools for name in pool.running()]
            if names and not error.args:
                error.args = (f"the calls are cancelled; {names[0]} was running",)
            self._interrupt()
        self.shutdown()

    def _interrupt(self) -> None:
        for pool in reversed(self._pools):
            pool.interrupt()


def _release(pools: "list[_Pool]") -> None:
    """Lets the workers of a dropped executor end after its calls."""
    pools[-1].shutdown(wait=False)


def _surroundings() -> object:
    variables = getattr(os.environ, "_data", os.environ)  # decoding them would take a sixth of a short call
    return os.getpid(), os.getcwd(), dict(variables), list(sys.path), list(sys.argv)


def _pickle_call(survey: Survey, fn: Callable[..., Any], args: Any, kwargs: Any) -> tuple[list[bytes], _worker.State]:
    """Returns the content of the file that Worker.load_call takes, and the state of the caller that is in it."""
    keep = isinstance(fn, types.FunctionType) and not fn.__closure__
    function, arguments = survey.dump_function(fn), survey.dumps((args, kwargs))
    state = survey.state()
    survey.note_shared()
    header = function, keep, main_classes(), state, survey.seeders, survey.shared
    return [pickle.dumps(header), arguments], state  # the arguments may be too large for a copy


class _Pool:
    """Workers that have the directory, the environment and the modules of one moment. They begin when the previous pool has ended."""

    def __init__(self, options: dict[str, Any], previous: threading.Thread | None, setup: Setup | None,
                 limit: Callable[[], int] | None) -> None:
        self._previous, self._surroundings, self._limit = previous, _surroundings(), limit
        self._specs: dict[str, object] = {}  # of the user's modules; a reload replaces them
        self._module_count = 0
        self.is_outdated()  # notes the modules
        self._session = Session(options)
        self._generators: dict[int, object] = {}
        self._copied = Copied()
        self._sharer = Sharer(self._session)
        self._large = LargeValues(self._session.scratch.write)
        try:
            if setup:
                self._write_setup(*setup)
            is_direct = _channels.supports(options)
            self._session.start("calls", has_channels=is_direct)
            # It belongs to the thread.
            self._transport: _channels.Channels | Runs = _channels.Channels(self._session, self) if is_direct else Runs(self._session, self)
        except BaseException:
            self._session.close()
            raise
        self.slots = self._session.slots
        self._numbers = itertools.count()
        # The lock guards the next three fields. It is reentrant, because the garbage collector may call shutdown in any thread.
        self._lock = threading.RLock()
        self._queue: deque[Call] = deque()
        self._closed = False
        self._broken = ""
        self._taken: dict[Future[Any], str] = {}  # the names of the calls that have left the queue, until they end
        self.thread = threading.Thread(target=self._serve, name="sheaf.Executor", daemon=True)
        self.thread.start()
        atexit.register(self.shutdown)

    def _write_setup(self, function: Callable[..., Any], args: tuple[Any, ...]) -> None:
        try:
            data = _pickle_call(Survey(self._generators, self._sharer.reduce, self._large), function, args, {})[0]
        except Exception as error:
            raise unpicklable("initializer= with its initargs=", error) from error
        self._session.scratch.write("lib/setup", *data)

    def is_outdated(self) -> bool:
        if len(sys.modules) != self._module_count:  # searching them takes longer than a call
            self._module_count = len(sys.modules)
            self._specs = {name: module.__spec__ for name, module in sys.modules.copy().items() if is_own(module)} | self._specs
        reloaded = any(getattr(sys.modules.get(name), "__spec__", spec) is not spec for name, spec in self._specs.items())
        return reloaded or self._surroundings != _surroundings()

    def submit(self, fn: Callable[..., R], args: Any, kwargs: Any, saved: SavedArrays | None) -> "Future[R] | None":
        """Returns None if the workers may have state that the caller has undone."""
        future: Future[R] = Future()
        function = str(getattr(fn, "__qualname__", type(fn).__qualname__))
        name = f"{function}({', '.join([*map(short, args), *(f'{key}={short(value)}' for key, value in kwargs.items())])})"
        data: list[bytes] = []
        try:
            survey = Survey(self._generators, functools.partial(self._sharer.reduce, saved=saved), self._large)
            pickled, state = _pickle_call(survey, fn, args, kwargs)
            if not self._closed and not self._copied.add(survey, state):
                return None
            data = pickled
        except Exception as error:
            future.set_exception(unpicklable(name, error))
        with self._lock:
            if self._broken:
                raise BrokenExecutor(self._broken)
            if self._closed:
                raise RuntimeError("cannot schedule new futures after shutdown")
            if data:
                file = f"items/call-{next(self._numbers)}"
                self._session.scratch.write(file, *data)
                self._queue.append(Call(future, function, name, file, survey.sent.loads))
        if threading.current_thread() is not self.thread:  # that one dispatches after each callback
            self._wake()
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        if self._session.forked:
            return
        with self._lock:
            self._closed = True
            calls = list(self._queue) if cancel_futures else []
        for call in calls:
            call.future.cancel()
        self._wake()
        if wait:  # at exit
            try:
                self.thread.join()
            except KeyboardInterrupt:
                self.interrupt()
                raise

    def running(self) -> list[str]:
        return [call.name for call in self._transport.running()]

    def interrupt(self) -> None:
        self.shutdown(wait=False, cancel_futures=True)
        if not self._session.forked:
            self._session.stop()

    def _wake(self) -> None:
        self._session.events.put({"type": "wake"})

    def _serve(self) -> None:
        reason = "the executor has stopped"
        try:
            if self._previous:
                self._previous.join()
            while self._step():
                pass
        except BaseException as error:
            reason = self._broken = str(error) or repr(error)
        finally:
            with self._lock:
                self._closed = True
                queued, self._queue = self._queue, deque()
            try:
                self._session.stop()
                with contextlib.suppress(OSError, ValueError):  # the directory is gone, or stdout is closed
                    self._transport.close()
                self._session.close()
            finally:
                left = self._taken | {call.future: call.name for call in queued if call.future.set_running_or_notify_cancel()}
                for future, name in left.items():
                    with contextlib.suppress(BaseException):  # it is done, or a callback has called sys.exit
                        future.set_exception(BrokenExecutor(f"{name}: {reason}"))
                atexit.unregister(self.shutdown)

    def _step(self) -> bool:
        """Handles the next event, and reports whether the pool goes on."""
        transport, events = self._transport, self._session.events
        try:
            event = events.get(timeout=_IDLE_SECONDS if transport.is_open() else None)
        except queue.Empty:
            transport.rest()
            return True
        if event["type"] == "exit":
            self._session.fail(event)
        transport.handle(event)
        if not events.empty():
            return True
        transport.dispatch()
        with self._lock:
            if self._queue or not self._closed:
                return True
        transport.rest()
        return transport.is_open()

    def count_slots(self) -> int:
        return min(self.slots, self._limit()) if self._limit else self.slots

    def take(self, fits: Callable[[Call], bool]) -> Call | None:
        while True:
            with self._lock:
                if not self._queue or not fits(self._queue[0]):
                    return None
                call = self._queue.popleft()
            if call.future.set_running_or_notify_cancel():
                self._taken[call.future] = call.name
                call.future.add_done_callback(self._taken.pop)
                return call
            _futures.remove(self._session, call)
