"""Registers the backend "sheaf" with joblib, and so with scikit-learn.

    import sheaf.joblib
    with joblib.parallel_backend("sheaf", on="slurm"):
        GridSearchCV(model, grid, n_jobs=-1).fit(X, y)
"""

import concurrent.futures
import multiprocessing
import threading
import warnings
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import joblib
from joblib._parallel_backends import AutoBatchingMixin, FallbackToBackend, ParallelBackendBase, SequentialBackend

from ._joblib_workers import SharedExecutor, Workers
from ._memmaps import MAX_SENT_BYTES, SavedArrays

# The options of joblib's default backend. Parallel passes on its own, and parallel_config those that it does not know.
_OPTIONS = "initializer", "initargs", "max_nbytes", "mmap_mode", "temp_folder"
_WITHOUT_EFFECT = "context", "idle_worker_timeout", "prefer", "prewarm", "require", "verbose"
# Before joblib 1.3, this turns the KeyboardInterrupt of a call into another exception.
_wrap = getattr(joblib._parallel_backends, "SafeFunction", lambda batch: batch)


class Backend(ParallelBackendBase):  # type: ignore[misc]
    """Runs the calls of joblib.Parallel. `options` are those of `sheaf.map`. The workers last as long as the backend."""

    supports_timeout = supports_inner_max_num_threads = supports_retrieve_callback = True
    default_n_jobs = -1

    def __init__(self, nesting_level: int | None = None, inner_max_num_threads: int | None = None, **options: Any) -> None:
        super().__init__(nesting_level=nesting_level, inner_max_num_threads=inner_max_num_threads)
        self._defaults = {name: options.pop(name) for name in (*_OPTIONS, *_WITHOUT_EFFECT) if name in options}
        self._fleet = Workers(options)

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        """Negative values count from all slots of the target. The result is at least 2, or joblib would run the calls itself."""
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is None and not hasattr(ParallelBackendBase, "default_n_jobs"):  # before joblib 1.3
            return 1
        is_in_pool = multiprocessing.current_process().daemon
        is_below_threads = bool(self.nesting_level) and threading.current_thread() is not threading.main_thread()
        if n_jobs != 1 and (is_in_pool or is_below_threads):  # as with joblib's own backends, or each would start its own workers
            warnings.warn("Sheaf-backed parallel loops cannot be nested below threads or multiprocessing, setting n_jobs=1", stacklevel=3)
            return 1
        if n_jobs is not None and n_jobs > 0:
            return n_jobs
        return max(self._width(n_jobs), 2)

    def _width(self, n_jobs: int | None) -> int:
        """Returns how many calls run at a time."""
        if n_jobs is not None and n_jobs > 0:
            return n_jobs
        return max(self._fleet.count_slots(self.inner_max_num_threads) + 1 + (n_jobs or -1), 1)

    def configure(self, n_jobs: int | None = -1, parallel: Any = None, **options: Any) -> int:
        """Hands the Parallel over to a backend of its own. Several may be under way, as when one returns a generator."""
        for name in options:
            if name not in (*_OPTIONS, *_WITHOUT_EFFECT):
                raise TypeError(f'the backend "sheaf" does not take {name}= from Parallel\n'
                                'give the arguments of sheaf.map to joblib.parallel_backend("sheaf", ...)')
        if self.effective_n_jobs(n_jobs) == 1:  # as with joblib's own backends, for debugging
            raise FallbackToBackend(SequentialBackend(nesting_level=self.nesting_level))
        raise FallbackToBackend(_ParallelBackend(self))

    def apply_async(self, func: Callable[[], Any], callback: Callable[[Any], None] | None = None) -> Any:
        raise RuntimeError("only the backend that configure names takes calls")


class _Pending:
    """What joblib before 1.5 expects of a submitted batch."""

    def __init__(self, future: "Future[Any]") -> None:
        self._future = future

    def get(self, timeout: float | None = None) -> Any:
        try:
            self._future.exception(timeout)
        except concurrent.futures.TimeoutError:
            raise multiprocessing.TimeoutError() from None
        return self._future.result()


class _ParallelBackend(AutoBatchingMixin, Backend):  # type: ignore[misc]
    """The backend of one Parallel. It has that one's arrays, calls and size of batches, and shares the workers."""

    def __init__(self, shared: Backend) -> None:
        super().__init__(nesting_level=shared.nesting_level, inner_max_num_threads=shared.inner_max_num_threads)
        self._defaults, self._fleet = shared._defaults, shared._fleet
        self._executor: SharedExecutor | None = None
        self._futures: set[Future[Any]] = set()  # that are not done
        self._arrays = SavedArrays()
        self._options: dict[str, Any] = {}

    def configure(self, n_jobs: int | None = -1, parallel: Any = None, **options: Any) -> int:
        self.parallel = parallel
        self._options = options = {**self._defaults, **options}
        mode = options.get("mmap_mode", "r")
        if mode not in (None, "r", "c", "r+", "w+"):
            raise ValueError(f"mmap_mode={mode!r} is none of None, 'r', 'c', 'r+' and 'w+'")
        if mode in ("r+", "w+") and not self._fleet.local:
            raise ValueError(f"mmap_mode={mode!r} works only on this machine: the workers of several cannot write to one array")
        self._arrays = SavedArrays(options.get("max_nbytes", MAX_SENT_BYTES), "r+" if mode == "w+" else mode, options.get("temp_folder"))
        self._release()
        width, initializer = self._width(n_jobs), options.get("initializer")
        setup = None if initializer is None else (initializer, tuple(options.get("initargs") or ()))
        self._executor = self._fleet.get(width, self.inner_max_num_threads, setup)
        self._executor.widths[self] = width
        return self.effective_n_jobs(n_jobs)

    def apply_async(self, func: Callable[[], Any], callback: Callable[[Any], None] | None = None) -> _Pending:
        assert self._executor
        future = self._executor.submit_batch(_wrap(func), self._arrays)
        self._futures.add(future)
        future.add_done_callback(self._futures.discard)
        if callback:
            future.add_done_callback(callback)
        return _Pending(future)

    submit = apply_async  # its name since joblib 1.5

    def retrieve_result_callback(self, future: "Future[Any]") -> Any:
        return future.result()

    def stop_call(self) -> None:
        self._arrays.clear()  # they may change before the next call

    def terminate(self) -> None:
        self.reset_batch_stats()
        self._release()
        self._arrays = SavedArrays()
        self.parallel = None  # the two refer to each other, which would keep the workers until a garbage collection

    def _release(self) -> None:
        executor, self._executor = self._executor, None
        if executor:
            executor.widths.pop(self, None)

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """Only killing the workers stops a running call. They stay if another Parallel is using them."""
        executor = self._executor
        self._release()
        running = [future for future in list(self._futures) if not future.cancel()]
        if executor and running and not executor.widths:
            self._fleet.abort(executor)
        if ensure_ready:
            self.configure(self.parallel.n_jobs, self.parallel, **self._options)


joblib.register_parallel_backend("sheaf", Backend)
