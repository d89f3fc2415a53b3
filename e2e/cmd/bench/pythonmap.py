# Prints the seconds to the first and to the last result, and the peak memory in bytes: python3 pythonmap.py TOOL WORK COUNT
import contextlib
import resource
import sys
import time


def nothing(i):
    return i


def compute(i):
    end = time.process_time() + 0.01
    while time.process_time() < end:
        pass


def large(i):
    return bytes([i % 256]) * 10_000_000


def load(tool, stack):
    """Imports a tool, and returns its map with the defaults, on two workers."""
    if tool == "sheaf":
        import sheaf
        return lambda function, items: sheaf.map(function, items, jobs=2)
    if tool == "executor":
        from concurrent.futures import ProcessPoolExecutor
        return lambda function, items: stack.enter_context(ProcessPoolExecutor(2)).map(function, items)
    if tool == "pool":
        import multiprocessing
        return lambda function, items: stack.enter_context(multiprocessing.Pool(2)).imap(function, items)
    from dask.distributed import Client

    def dask(function, items):
        client = stack.enter_context(Client(n_workers=2, threads_per_worker=1, dashboard_address=None))
        return client.gather(client.map(function, items))
    return dask


def main(tool, work, count):
    with contextlib.ExitStack() as stack:
        run = load(tool, stack)
        began, first, seen = time.monotonic(), 0, 0
        for _ in run(globals()[work], range(int(count))):
            last = time.monotonic() - began
            first, seen = first or last, seen + 1
    assert seen == int(count)
    print(first, last, sum(resource.getrusage(who).ru_maxrss for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)) * 1024)


if __name__ == "__main__":
    main(*sys.argv[1:])
