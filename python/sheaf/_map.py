"""sheaf.map."""

import atexit
import contextlib
import os
import pickle
import sys
import threading
import traceback
from collections import OrderedDict, deque
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Literal, TypeVar, overload

from . import _worker
from ._errors import Failure, SheafError, short
from ._files import Files
from ._items import Items, Locator, Paths, URLs, Values
from ._memmaps import Sharer
from ._session import Event, Session, load_error, unloadable, unpicklable
from ._show import show
from ._state import LargeValues, Survey
from ._worker import Record

if TYPE_CHECKING:
    from ._resume import Resumer

R = TypeVar("R")

# The end of an item's prints that `resume` keeps.
_MAX_KEPT_LOG_BYTES = 1 << 20
# The maps over which nothing has iterated yet, each with the ID of its process.
_unstarted: dict[object, tuple[int, Generator[Any, None, None]]] = {}


@overload
def map(function: type, items: Iterable[Any], /, *more: Iterable[Any], ordered: bool = ..., errors: Literal["raise", "return"] = ...,
        batch_size: int | None = ..., resume: str | None = ..., progress: bool | None = ..., **options: Any) -> Generator[Any, None, None]:
    ...


@overload
def map(function: Callable[..., R], items: Iterable[Any], /, *more: Iterable[Any], ordered: bool = ..., errors: Literal["raise"] = ...,
        batch_size: int | None = ..., resume: str | None = ..., progress: bool | None = ..., **options: Any) -> Generator[R, None, None]:
    ...


@overload
def map(function: Callable[..., R], items: Iterable[Any], /, *more: Iterable[Any], ordered: bool = ..., errors: Literal["return"],
        batch_size: int | None = ..., resume: str | None = ..., progress: bool | None = ...,
        **options: Any) -> Generator[R | Failure, None, None]:
    ...


def map(function: Any, items: Iterable[Any], /, *more: Iterable[Any], ordered: bool = True, errors: str = "raise",
        batch_size: int | None = None, resume: str | None = None, progress: bool | None = None,
        **options: Any) -> Generator[Any, None, None]:
    """Calls a function on each item, and yields the results. Closing the iterator, or dropping it after a result, cancels the run.

    function:   takes one item. A class whose instances are callable is instantiated once for each worker.
    items:      picklable values, which are read first, or `sheaf.files(...)`.
    more:       values for further arguments, as with the builtin. An item is then the tuple of the arguments.
    ordered:    False yields results as they finish.
    errors:     "return" yields a `Failure` for each item that fails, instead of raising its exception.
    batch_size: the items that a worker gets at a time; automatic by default.
    resume:     a key. Items that have succeeded under it, with the same function and files, do not run again.
    rerun:      with resume, True runs finished items again.
    accept:     with resume, True counts finished items as up to date with the present function, files and variables.
    redo:       with resume, a glob or several. The items that are matching paths run again.
    by_time:    with resume, True compares files only by size and modification time.
    progress:   shows a progress bar; by default on a terminal and in a notebook.
    rate:       the most calls that begin in a time, retries included: "20/s", "100/m" or "500/h".
    quiet:      True hides the progress bar, and the line that counts resumed items.
    options:    flags of `agent run`, such as on="slurm", jobs=8, gpus=1, memory="8G", retries=2, timeout=60, python=True,
                ignore="*.log" and trace=False.
    """
    if not callable(function):
        raise TypeError(f"the first argument must be a function or a class, not {short(function)}")
    if more and any(isinstance(values, Files) for values in (items, *more)):
        raise TypeError("sheaf.files must be the only iterable; for the paths as values, whose files do not travel, write list(files)")
    if errors not in ("raise", "return"):
        raise ValueError(f'errors={errors!r}: write "raise" or "return"')
    if batch_size is not None and batch_size < 1:
        raise ValueError(f"batch_size={batch_size}: must be at least 1")
    if batch_size not in (None, 1) and isinstance(items, Files) and items.are_urls:
        raise ValueError("batch_size does not work with URLs: each is a task of its own")
    if resume is not None and not isinstance(resume, str):
        raise TypeError(f'resume={resume!r}: write a key, such as "v1"')
    if resume is None and options.get("accept"):
        raise ValueError('accept=True needs a key, such as resume="v1"')
    if resume is None and options.get("redo"):
        raise ValueError('redo= needs a key, such as resume="v1"')
    if not isinstance(options.get("redo") or "", (str, os.PathLike, list, tuple)):
        raise TypeError(f'redo={options["redo"]!r}: write a glob or a list of them; rerun=True repeats all items')
    if batch_size is None and options.get("timeout"):  # it limits a batch
        batch_size = 1

    if options.get("quiet"):
        progress = False

    key = object()

    def run() -> Generator[Any, None, None]:
        with contextlib.closing(_Run(Session(options), errors == "return")) as run:
            run.prepare(function, zip(items, *more) if more else items, bool(more), resume, options)
            run.start(batch_size, progress)
            try:
                yield None
            finally:
                _unstarted.pop(key, None)
            yield from run.results(ordered)

    results = run()
    next(results)  # from here on, closing it cleans up
    _unstarted[key] = os.getpid(), results
    atexit.unregister(_finish_unstarted)
    atexit.register(_finish_unstarted)  # it must precede the end of the sessions, and the last function to register runs first
    return results


def _finish_unstarted() -> None:
    """Waits for the maps that the script has started for their effects, unless it is ending with an exception."""
    if hasattr(sys, "last_value") and not hasattr(sys, "ps1"):
        return
    has_failed = False
    for pid, results in list(_unstarted.values()):
        try:
            deque(results if pid == os.getpid() else (), maxlen=0)
        except BaseException as error:
            traceback.print_exception(error)
            has_failed = True
    if has_failed:
        _end_with_failure()


def _end_with_failure() -> None:
    """Python ignores what an exit function raises. So the C library gives the exit code, once Python has closed the script's files."""
    import ctypes
    if os.name != "posix":
        os._exit(1)
    libc = ctypes.CDLL(None)
    libc["__cxa_atexit"](libc["_exit"], ctypes.c_void_p(1), None)


class _Run:
    """The state of a call of `map`. An index counts all items, and a position only those that have to run."""

    items: Items

    def __init__(self, session: Session, return_errors: bool) -> None:
        self.session, self.return_errors = session, return_errors
        self.open: dict[int, Locator] = {}  # by the ID of the request
        self.sending = threading.Lock()  # held until a new request is in there
        self.ended: OrderedDict[int, tuple[range, Event]] = OrderedDict()  # by first position, until they are yielded
        self.error = ""
        self.sharer = Sharer(session)
        self.survey = Survey(share=self.sharer.reduce, large=LargeValues(session.scratch.write))
        self.resumer: "Resumer | None" = None
        self.bar: Any = None

    def prepare(self, function: Any, items: Iterable[Any], spread: bool, resume: str | None, options: dict[str, Any]) -> None:
        session = self.session
        try:
            pickled = self.survey.dump_function(function)
        except Exception as error:
            raise unpicklable(f"the function {short(function)}", error)
        values = None if isinstance(items, Files) else Values(session, items, self.survey, resume is not None)
        state = self.survey.state()
        if values is not None:
            self.items = values
            session.start(Values.kind, resume is not None, spread)
        elif isinstance(items, Files) and not items.are_urls:
            session.start(Paths.kind, resume is not None)
            self.items = Paths(session, items.paths(session))
        elif isinstance(items, Files):
            self.items = URLs(session, items.patterns)
            session.start(URLs.kind, resume is not None)
        generators = self.items.count != 1, self.survey.has_generators, self.survey.seeders, self.survey.shared
        session.scratch.write("lib/function", pickle.dumps((state, *generators)), pickled)
        self.items.pending = range(sys.maxsize if self.items.count is None else self.items.count)
        if resume is not None:
            identity = [resume, self.items.kind, repr(items) if self.items.count is None else "", getattr(function, "__qualname__", "")]
            self.resume(function, identity + ["spread"] * spread, options)

    def resume(self, function: Any, identity: list[str], options: dict[str, Any]) -> None:
        from ._resume import Resumer, code_parts, part_name, usable_parts
        self.survey.sent.resumes = True
        parts = code_parts(function, self.survey, self.sharer.written, options)
        self.resumer = Resumer(self.session, self.items, identity, parts, usable_parts(self.survey, options),
                               bool(options.get("accept")))
        self.session.used.update(part_name(*piece) for piece in self.survey.large)
        if self.items.count is not None:
            self.items.pending = self.resumer.pending
        self.session.on_ended = self.keep

    def keep(self, event: Event) -> None:
        """Stores the results of a partition. That does not wait for their turn: the script may be killed before."""
        assert self.resumer
        if "failure" not in event:
            with self.sending:
                locate = self.open[event["id"]]
            self.resumer.put(event, self.records_with_logs(locate(event), event))

    def start(self, batch_size: int | None, progress: bool | None) -> None:
        count = self.items.count
        if self.resumer and self.resumer.names_files and self.session.in_place:  # a stopped batch would lose track of its edits
            batch_size = batch_size or 1
        if self.items.pending:
            self.send(range(len(self.items.pending)), batch_size)
        if progress is None:
            progress = "ipykernel" in sys.modules or bool(sys.stderr and sys.stderr.isatty())
        if progress:
            from tqdm import tqdm
            self.bar = tqdm(total=count, initial=0 if count is None else count - len(self.items.pending), unit=" items", delay=0.5)

    def send(self, positions: range, batch_size: int | None) -> None:
        with self.sending:
            number, locate = self.items.send(positions, batch_size)
            self.open[number] = locate

    def receive(self) -> None:
        """Handles the next event."""
        if self.session.forked:
            raise SheafError("cannot take results in a forked child: the map belongs to its parent")
        event = self.session.events.get()
        if event["type"] != "ended":
            self.open.pop(event["id"], None)
            self.error = self.error or event.get("error", "")
            return
        positions = self.open[event["id"]](event)
        if "failure" in event and len(positions) > 1:  # find the item, and get the results of the others
            self.session.discard(event)
            self.send(positions, 1)
            return
        self.ended[positions.start] = positions, event
        if self.bar is not None:
            self.bar.update(len(positions))

    def records_with_logs(self, positions: range, event: Event) -> Iterator[tuple[int, Record]]:
        """Returns the records of a partition with the indices of their items. The prints of a single item are in its logs."""
        for position, record in zip(positions, self.session.records(event)):
            if len(positions) == 1:
                stdout, stderr = (self.session.read_log(event, stream, _MAX_KEPT_LOG_BYTES) for stream in ("stdout", "stderr"))
                record = record._replace(stdout=stdout, stderr=stderr)
            yield self.items.pending[position], record

    def wait(self, position: int | None) -> tuple[range, Event] | None:
        """Waits for the partition that begins at a position, or for any if that is None. It returns None if none is left."""
        while self.open and not self.session.events.empty():
            self.receive()

        def has_ended() -> bool:
            return bool(self.ended) if position is None else position in self.ended

        while not has_ended():
            if self.error:
                raise SheafError(self.error)
            if not self.open:
                return None
            self.receive()
        return self.ended.pop(next(iter(self.ended)) if position is None else position)

    def results(self, ordered: bool) -> Iterator[Any]:
        items, pending = self.items, self.items.pending
        taken = index = 0  # the positions that were yielded, and the first index that was not
        if not ordered and self.resumer and items.count is not None:
            running = set(pending)
            yield from (self.replay(i) for i in range(items.count) if i not in running)
        while True:
            if ordered and items.count is not None:
                yield from (self.replay(i) for i in range(index, pending[taken] if taken < len(pending) else items.count))
            if taken == len(pending):
                return
            try:
                partition = self.wait(taken if ordered else None)
            except KeyboardInterrupt as interrupt:
                what = items.name(pending[taken]) if ordered else f"any of the items after {taken:,} results"
                interrupt.args = interrupt.args or (f"the run is cancelled; it was waiting for {what}",)
                raise
            if partition is None:
                if items.count is None and not self.ended:
                    return
                raise SheafError(f"the run has ended after {taken:,} results, without the others")
            positions, event = partition
            if self.session.has_logs(event):
                with self.printing():
                    self.session.show_logs(event)
            if "failure" in event:
                outcomes: Iterable[Record | SheafError] = [self.session.crash(event, items.name(pending[positions.start]))]
            else:
                outcomes = self.session.records(event)
            for position, outcome in zip(positions, outcomes, strict=True):
                if ordered and index < pending[position] and position > taken:
                    yield from (self.replay(i) for i in range(index, pending[position]))
                index = pending[position] + 1
                yield self.value(index - 1, outcome)
            self.session.discard(event)
            taken += len(positions)

    def replay(self, index: int) -> Any:
        assert self.resumer
        return self.value(index, self.resumer.get(index))

    def value(self, index: int, outcome: Record | SheafError) -> Any:
        """Returns or raises the outcome of an item, after its prints."""
        error: BaseException
        if isinstance(outcome, SheafError):
            error = outcome
        else:
            if outcome.status == _worker.SKIPPED and self.resumer:
                outcome = self.resumer.get_skipped(outcome)
            if outcome.stdout or outcome.stderr:
                with self.printing():
                    show("stdout", outcome.stdout.decode(errors="surrogateescape"))
                    self.session.show("stderr", outcome.stderr.decode(errors="surrogateescape"))
            if outcome.status == _worker.FATAL:
                raise load_error(outcome, "the start of the worker for " + self.items.name(index), self.survey.sent.loads)
            if outcome.status == _worker.RAISED:
                error = load_error(outcome, self.items.name(index), self.survey.sent.loads)
            else:
                try:
                    return self.survey.sent.loads(outcome.payload)
                except Exception as cause:
                    error = unloadable(self.items.name(index), cause)
        if self.return_errors:
            return Failure(index, self.items.item(index), error)
        if isinstance(error, (SystemExit, StopIteration)):  # these would end the program or its loop without a word
            raise SheafError(f"{self.items.name(index)} raised {error!r}") from error
        raise error

    def printing(self) -> Any:
        return contextlib.nullcontext() if self.bar is None else self.bar.external_write_mode()

    def close(self) -> None:
        if self.session.forked:
            return
        if self.session.is_reader():  # the garbage collector has found the iterator
            return threading.Thread(target=self.close, name="sheaf", daemon=False).start()
        with contextlib.ExitStack() as stack:
            if self.resumer:
                stack.callback(self.resumer.close)
            stack.callback(self.session.close)  # it waits until all that has finished is kept
            if self.bar is not None:
                stack.callback(self.bar.close)
