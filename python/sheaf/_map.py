"""sheaf.map."""

import contextlib
import os
import pickle
import sys
import threading
import time
import weakref
from array import array
from collections import Counter, OrderedDict
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Literal, TypeVar, overload

from . import _variables, _worker
from ._errors import Failure, SheafError, short
from ._files import Files
from ._items import Items, Locator, Paths, URLs, Values
from ._session import Event, Session, load_error, unloadable, unpicklable
from ._show import show
from ._state import Survey, lost_writes
from ._worker import Record

if TYPE_CHECKING:
    from ._resume import Stamps
    from ._store import Outcome, Store

R = TypeVar("R")

# The end of an item's prints that `resume` keeps.
_MAX_KEPT_LOG_BYTES = 1 << 20
_UNSEEN = "not compared: installed packages, and the files and variables that C libraries, SQL or child processes read or write"
_STAMP = "a new time or inode, as after a restore, counts as a change\n"
_UNUSED = "warning: nothing has iterated over a sheaf.map, so its run is cancelled\nto wait for all calls, write list(sheaf.map(...))\n"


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
    """Calls a function on each item, and yields the results. Closing or dropping the iterator cancels the run.

    function:   takes one item. A class whose instances are callable is instantiated once for each worker.
    items:      picklable values, which are read first, or `sheaf.files(...)`.
    more:       values for further arguments, as with the builtin. An item is then the tuple of the arguments.
    ordered:    False yields results as they finish.
    errors:     "return" yields a `Failure` for each item that fails, instead of raising its exception.
    batch_size: the items that a worker gets at a time; automatic by default.
    resume:     a key. Items that have succeeded under it, with the same source files, do not run again.
    progress:   shows a progress bar; by default on a terminal and in a notebook.
    quiet:      True hides the progress bar, and the notes on what tasks see and on resumed items.
    options:    flags of `agent run`, such as on="slurm", jobs=8, gpus=1, memory="8G", retries=2, timeout=60 and python=True.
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
    if batch_size is None and options.get("timeout"):  # it limits a batch
        batch_size = 1

    if options.get("quiet"):
        progress = False

    def run() -> Generator[Any, None, None]:
        with contextlib.closing(_Run(Session(options), errors == "return")) as run:
            run.prepare(function, zip(items, *more) if more else items, bool(more), resume, options)
            if run.items.pending:
                run.session.announce(isinstance(items, Files))
            run.start(batch_size, progress)
            try:
                yield None
            finally:
                unused.detach()
            yield from run.results(ordered)

    results = run()
    next(results)  # from here on, closing it cleans up
    unused = weakref.finalize(results, show, "stderr", _UNUSED)  # it is called before a dropped generator is closed
    return results


def _changed_since(path: str, since: int) -> bool:
    """Reports whether a file, or anything in a directory, has changed after a time in nanoseconds."""
    below = (os.path.join(root, name) for root, dirs, files in os.walk(path) for name in dirs + files)
    try:
        return os.stat(path).st_ctime_ns > since or any(os.lstat(name).st_ctime_ns > since for name in below)
    except OSError:  # it is changing now
        return True


class _Run:
    """The state of a call of `map`. An index counts all items, and a position only those that have to run."""

    items: Items
    stamps: "Stamps"  # with a store

    def __init__(self, session: Session, return_errors: bool) -> None:
        self.session, self.return_errors = session, return_errors
        self.open: dict[int, Locator] = {}  # by the ID of the request
        self.ended: OrderedDict[int, tuple[range, Event]] = OrderedDict()  # by first position, until they are yielded
        self.error = ""
        self.survey = Survey(local=session.local)
        self.store: "Store | None" = None
        self.keys: list[bytes] = []  # by index, with a store
        self.bar: Any = None
        self.unedited = 0  # the items that have succeeded without a change to their files
        self.started = time.time_ns()
        self.retried: dict[tuple[int, int], range] = {}  # the positions of partitions with several attempts, by request and partition
        self.repeated: set[int] = set()  # the positions whose calls may have started twice, unless the binary reports them

    def prepare(self, function: Any, items: Iterable[Any], spread: bool, resume: str | None, options: dict[str, Any]) -> None:
        session = self.session
        try:
            pickled = self.survey.dump_function(function)
        except Exception as error:
            raise unpicklable(f"the function {short(function)}", error)
        show("stderr", lost_writes(function))
        values = None if isinstance(items, Files) else Values(session, items, self.survey, resume is not None)
        session.scratch.write("lib/function", pickle.dumps(self.survey.state()) + pickled)
        session.check_variables(self.survey.variables)
        if values is not None:
            self.items = values
            session.start(Values.kind, resume is not None, spread)
        elif isinstance(items, Files) and not items.are_urls:
            session.start(Paths.kind, resume is not None)
            self.items = Paths(session, items.paths(session))
        elif isinstance(items, Files):
            self.items = URLs(session, items.patterns)
            session.start(URLs.kind, resume is not None)
        self.items.pending = range(sys.maxsize if self.items.count is None else self.items.count)
        if resume is not None:
            identity = [resume, self.items.kind, repr(items) if self.items.count is None else "", getattr(function, "__qualname__", "")]
            self.resume(function, identity + ["spread"] * spread, options)

    def code(self, function: Any, options: dict[str, Any]) -> tuple[bytes, dict[str, bytes]]:
        """Returns a digest of what all items depend on, and digests of its parts by their names for the user."""
        from ._resume import digest, identify, plain_globals, source_files, stamps
        shared = options.get("with_") or []
        paths = [os.fspath(path) for path in (shared if isinstance(shared, (list, tuple)) else [shared])]
        env = options.get("env") or []
        named = [] if isinstance(env, dict) else [os.environ.get(name) for name in ([env] if isinstance(env, str) else env)]
        parts = {f"{path.replace(':', '.')}.{name}": identify(value)
                 for (path, name), value in (self.survey.values | self.survey.expected).items()}
        parts |= {"$" + name: identify(value) for name, value in _variables.changed(options).items()}
        parts["$TZ"] = identify(os.environ.get("TZ"))  # the C library reads it for datetime
        parts |= {path: stamps(path) for path in self.survey.mapped}  # a new one lacks what finished calls have written
        parts |= {"env": digest(ascii([env, named]).encode()), "": identify(function)}
        sources = self.session.ask(code=source_files(self.survey) + paths)
        code = digest(ascii([sources["data"], sorted(parts.items())]).encode())
        parts |= {name: identify(value) for name, value in plain_globals(function).items()}
        return code, parts | {path: b"%d" % content for path, content in sources.get("files", {}).items()}

    def resume(self, function: Any, identity: list[str], options: dict[str, Any]) -> None:
        from . import _resume, _store
        settings = {package: _resume.identify(sorted(values.items())) for package, values in self.survey.settings.items()}
        variables, literals = _variables.compared(options), self.survey.literals()
        settings |= {"$" + name: _resume.digest(os.fsencode(value)) for name, value in variables.items()}
        settings[_worker.reads.ENVIRONMENT] = _resume.identify(_variables.spelled(variables, [self.survey.names, *literals]))
        self.stamps, self.survey.sent.resumes = _resume.Stamps(), True
        self.store = _store.Store(identity, *self.code(function, options), settings, self.session.in_place,
                                  same_machine=self.session.local and not options.get("image"), loads=self.survey.sent.loads)
        if self.store.outdated:
            which = "every item without an edit in place" if self.store.kept else "every item"
            show("stderr", f"the code or a value that it uses has changed since the last map with resume={identity[0]!r}, "
                           f"so {which} runs again{': ' + short(self.store.causes) if self.store.causes else ''}\n")
        elif self.store.reruns:
            show("stderr", f"items that depend on files that have changed run again: {short(self.store.changed)}\n"
                           + _STAMP * self.store.restored)
        finished, gone = self.store.rows, self.store.gone
        seen: Counter[bytes] = Counter()  # equal items have results of their own
        for index, (key, files) in enumerate(() if self.items.count is None else self.items.identities()):
            key += self.stamps.before(index, files)
            seen[key] += 1
            self.keys.append(key if seen[key] == 1 else key + b"%d" % seen[key])
        del seen
        if stale := self.store.watch([function, list(self.survey.values.values())], literals, self.stamps.known):
            show("stderr", "warning: files that the function names, or whose directory it names, have changed, "
                           f"but finished items do not run again: {short(stale)}\n"
                           "if it reads them, change the key of resume, or name them in with_\n")
        lost, databases = self.store.lost(finished if self.items.count is None else self.keys)
        if databases:
            show("stderr", "warning: databases that resumed items have read or written have changed since, or may have after a killed "
                           f"run, so old and new data may be mixed: {short(databases)}\nto run all items again, change the key of resume\n")
        if lost:
            show("stderr", f"warning: files that resumed items have written to have changed, so their part may be missing: {short(lost)}\n"
                           "to run all items again, change the key of resume\n")
        if self.items.count is None:  # the workers compare the content
            if gone:
                show("stderr", "items whose outputs are changed or gone run again\n")
            if finished and not self.session.quiet:
                show("stderr", f"up to {len(finished):,} items are resumed; {_UNSEEN}\n")
            self.session.scratch.write("lib/finished", b"".join(_worker.LENGTH.pack(len(key)) + key for key in finished))
            return
        self.items.pending = array("Q", (index for index, key in enumerate(self.keys) if key not in finished))
        self.stamps.owners = {path: index for path, index in self.stamps.owners.items() if self.keys[index] not in finished}
        if (resumed := len(self.keys) - len(self.items.pending)) and not self.session.quiet:
            show("stderr", f"{resumed:,} of {len(self.keys):,} items are resumed; {_UNSEEN}\n")
        if kept := [self.items.item(index) for index, key in enumerate(self.keys) if key in self.store.kept and key in finished]:
            show("stderr", "warning: files that their calls have edited in place do not run again, although the code or what they have "
                           f"read has changed: {short(kept)}\ntouch them to run them again\n")
        if incomplete := sum(key in gone for key in self.keys):
            show("stderr", f"items whose outputs are changed or gone run again: {incomplete:,}\n{_STAMP}")
        size = _resume.DIGEST_BYTES
        known = {key[:size] for key in (*finished, *gone) if len(key) >= 2 * size}
        pending = (self.keys[index] for index in self.items.pending)
        if changed := sum(len(key) == 2 * size and key[:size] in known and key not in gone for key in pending):
            show("stderr", f"items that name files or directories that have changed run again: {changed:,}\n{_STAMP}")

    def start(self, batch_size: int | None, progress: bool | None) -> None:
        count = self.items.count
        if self.store and self.stamps.owners and self.session.in_place:  # a stopped batch would lose track of the files that it has edited
            batch_size = batch_size or 1
        if self.items.pending:
            self.send(range(len(self.items.pending)), batch_size)
        if progress or progress is None and ("ipykernel" in sys.modules or sys.stderr and sys.stderr.isatty()):
            from tqdm import tqdm
            self.bar = tqdm(total=count, initial=0 if count is None else count - len(self.items.pending), unit=" items", delay=0.5)

    def send(self, positions: range, batch_size: int | None) -> None:
        number, locate = self.items.send(positions, batch_size)
        self.open[number] = locate

    def receive(self, closing: bool = False) -> None:
        """Handles the next event."""
        if self.session.forked:
            raise SheafError("cannot take results in a forked child: the map belongs to its parent")
        event = self.session.events.get()
        if event["type"] != "ended":
            self.open.pop(event["id"], None)
            self.error = self.error or event.get("error", "")
            for partition in event.get("repeated", []):
                self.repeated.update(self.retried.get((event["id"], partition), ()))
            return
        positions = self.open[event["id"]](event)
        if event.get("attempt", 1) > 1 and isinstance(self.items, Values):
            self.retried[event["id"], event["partition"]] = positions
        if "failure" in event and len(positions) > 1:  # find the item, and get the results of the others
            self.session.discard(event)
            if not closing:
                self.send(positions, 1)
                self.repeated.update(positions)
            return
        if self.store and "failure" not in event:
            self.store.put(self.outcomes(positions, event), self.session.imported)
        self.ended[positions.start] = positions, event
        if self.bar is not None:
            self.bar.update(len(positions))

    def outcomes(self, positions: range, event: Event) -> "Iterator[Outcome]":
        from ._resume import DIGEST_BYTES, named_files
        if moved := os.getcwd() != self.session.cwd:  # items and results may name files by relative paths
            self.session.warn_once("warning: resume keeps no results while this process is in another working directory\n"
                                   "call os.chdir before the map or after its end\n")
        for position, record in zip(positions, self.session.records(event)):
            if record.status != _worker.RETURNED or self.session.mixed or moved:
                yield None, record, [], False
                continue
            if len(positions) == 1:
                stdout, stderr = (self.session.read_log(event, stream, _MAX_KEPT_LOG_BYTES) for stream in ("stdout", "stderr"))
                record = record._replace(stdout=stdout, stderr=stderr)
            if isinstance(self.items, URLs):
                yield record.key, record, [], False
                continue
            index, edits = self.items.pending[position], len(self.stamps.edited)
            item, key = self.items.item(index), self.keys[index]
            if record.key == _worker.UNTOUCHED:  # any change is the user's
                self.stamps.owners.pop(item, None)
                self.unedited += 1
                yield key, record, [], False
                continue
            files = named_files(item) if isinstance(self.items, Values) else [item]
            repetition = key[len(key) - len(key) % DIGEST_BYTES:]
            key = key[:DIGEST_BYTES] + self.stamps.after(index, files) + repetition
            self.unedited += len(self.stamps.edited) == edits
            edited = len(self.stamps.edited) > edits and isinstance(item, (str, os.PathLike)) and os.path.isfile(files[0])
            yield key, record, files if isinstance(self.items, Values) else [], edited

    def wait(self, position: int | None) -> tuple[range, Event] | None:
        """Returns the partition that begins at a position, or else any. It is None after the last one."""
        while self.open and not self.session.events.empty():
            self.receive()
        while not (self.ended if position is None else position in self.ended):
            if self.error:
                raise SheafError(self.error)
            if not self.open:
                return None
            self.receive()
        return self.ended.popitem(last=False)[1] if position is None else self.ended.pop(position)

    def results(self, ordered: bool) -> Iterator[Any]:
        items, pending = self.items, self.items.pending
        taken = index = 0  # the positions that were yielded, and the first index that was not
        if not ordered and self.store and items.count is not None:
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
        assert self.store
        return self.value(index, self.store.get(self.keys[index]))

    def value(self, index: int, outcome: Record | SheafError) -> Any:
        """Returns or raises the outcome of an item, after its prints."""
        error: BaseException
        if isinstance(outcome, SheafError):
            error = outcome
        else:
            if outcome.status == _worker.SKIPPED and self.store:
                outcome = self.store.get(outcome.key)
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

    def warn_repeated(self) -> None:
        """Names the files of the items whose calls ran again in place, if they have changed."""
        if not self.session.in_place or not (self.retried or self.repeated) or isinstance(self.items, URLs):
            return
        from ._resume import named_files
        self.session.stop()
        while not self.session.events.empty():  # the last event of a request has its repeated partitions
            self.receive(closing=True)
        paths = {path for position in self.repeated for path in named_files(self.items.item(self.items.pending[position]))}
        if changed := sorted(path for path in paths if _changed_since(path, self.started)):
            show("stderr", f"warning: files may have been modified twice, because calls ran again in place: "
                           f"{', '.join(map(repr, changed))}\n")

    def close(self) -> None:
        if self.session.forked:
            return
        if self.session.is_reader():  # the garbage collector has found the iterator
            return threading.Thread(target=self.close, name="sheaf", daemon=False).start()
        with contextlib.ExitStack() as stack:
            stack.callback(self.session.close)
            stack.callback(self.warn_repeated)
            if self.bar is not None:
                stack.callback(self.bar.close)
            if self.store:
                stack.callback(self.store.close, self.keys)
                self.session.stop()
                while not self.session.events.empty():  # keep what has finished
                    self.receive(closing=True)
                if self.unedited and (edited := self.stamps.edited):  # if all have changed, the calls did that
                    show("stderr", f"files of finished items changed during the run: {short(edited)}; "
                                   "if not by their calls, touch them before you resume\n")
                if half_done := self.stamps.half_done():
                    show("stderr", f"warning: files of unfinished items changed during the run: {short(half_done)}\n"
                                   "they will run again as they are now; restore them if that would do harm\n")
