"""Registers the backend "sheaf" with joblib, and so with scikit-learn.

    import sheaf.joblib
    with joblib.parallel_backend("sheaf", on="slurm"):
        GridSearchCV(model, grid, n_jobs=-1).fit(X, y)
"""

import os
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from typing import Any

import joblib
from joblib._parallel_backends import AutoBatchingMixin, FallbackToBackend, ParallelBackendBase, SequentialBackend

from ._executor import Executor
from ._memmaps import SavedArrays

_THREAD_VARIABLES = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "BLIS_NUM_THREADS", "VECLIB_MAXIMUM_THREADS",
                     "NUMBA_NUM_THREADS", "NUMEXPR_NUM_THREADS")


class _Executor(Executor):
    """An executor whose calls get large arrays as read-only memmaps."""

    def __init__(self, max_workers: int | None, **options: Any) -> None:
        self.arrays = self._saved_arrays = SavedArrays()
        super().__init__(max_workers, **options)
        self.slots = self._pools[0].slots

    def abort(self) -> None:
        self._interrupt()
        self.shutdown()


class _Pending:
    """What joblib before 1.5 expects of a submitted batch."""

    def __init__(self, future: "Future[Any]") -> None:
        self.get = future.result


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Runs the calls of joblib.Parallel. `options` are those of `sheaf.map`. The workers last as long as the backend."""

    supports_timeout = supports_inner_max_num_threads = supports_retrieve_callback = True
    default_n_jobs = -1

    def __init__(self, nesting_level: int | None = None, inner_max_num_threads: int | None = None, **options: Any) -> None:
        super().__init__(nesting_level=nesting_level, inner_max_num_threads=inner_max_num_threads)
        self._options = options
        self._executor: _Executor | None = None
        self._workers: int | None = None  # that the executor was started with

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        """Negative values count from all slots of the target. The result is at least 2, or joblib would run the calls itself."""
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is not None and n_jobs > 0:
            return n_jobs
        return max(self._start(n_jobs or -1).slots, 2)

    def _start(self, n_jobs: int) -> _Executor:
        if n_jobs < -1:
            n_jobs = max(self._start(-1).slots + 1 + n_jobs, 1)
        workers = self._options.get("jobs") if n_jobs == -1 else n_jobs
        if self._executor is None or workers not in (self._workers, self._executor.slots):
            self._executor = _Executor(workers, **{**self._options, "env": self._variables(workers)})
            self._workers = workers
        return self._executor

    def _variables(self, workers: int | None) -> list[str]:
        """Returns the option `env`, with limits that keep the threads of all workers together within their cores."""
        threads = self._options.get("cores") or 1
        if workers and (self._options.get("on") or "local") == "local":
            threads = max(joblib.cpu_count() // workers, threads)
        limits = {name: self.inner_max_num_threads or os.environ.get(name, threads) for name in _THREAD_VARIABLES}
        given = self._options.get("env") or []
        if isinstance(given, Mapping):
            given = [f"{name}={value}" for name, value in given.items() if value is not None]
        elif isinstance(given, str):
            given = [given]
        names = {entry.partition("=")[0] for entry in given}
        return [*given, *(f"{name}={value}" for name, value in limits.items() if name not in names)]

    def configure(self, n_jobs: int | None = -1, parallel: Any = None, **_: Any) -> int:
        self.parallel = parallel
        count = self.effective_n_jobs(n_jobs)
        if count == 1:  # as with joblib's own backends, for debugging
            raise FallbackToBackend(SequentialBackend(nesting_level=self.nesting_level))
        self._start(n_jobs or -1)
        return count

    def apply_async(self, func: Callable[[], Any], callback: Callable[[Any], None] | None = None) -> _Pending:
        assert self._executor
        future = self._executor.submit(func)
        if callback:
            future.add_done_callback(callback)
        return _Pending(future)

    submit = apply_async  # its name since joblib 1.5

    def retrieve_result_callback(self, future: "Future[Any]") -> Any:
        return future.result()

    def stop_call(self) -> None:
        if self._executor:  # the arrays may change before the next call
            self._executor.arrays.clear()

    def terminate(self) -> None:
        self.reset_batch_stats()
        self.parallel = None  # the two refer to each other, which would keep the workers until a garbage collection

    def abort_everything(self, ensure_ready: bool = True) -> None:
        executor, self._executor = self._executor, None
        if executor:
            executor.abort()
        if ensure_ready:
            self.configure(self.parallel.n_jobs, self.parallel)


joblib.register_parallel_backend("sheaf", Backend)
