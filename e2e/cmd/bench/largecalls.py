"""Prints the CPU seconds and the peak bytes of all processes for calls with large values: largecalls.py sheaf|loky CALLS."""

import os
import resource
import sys

from joblib.externals import loky

import sheaf


def peak_bytes(pid):
    """Returns the sum over a process and its descendants, without what they map from files."""
    with open(f"/proc/{pid}/status") as status:
        fields = {line.split(":")[0]: line.split()[1:] for line in status}
    own = (int(fields["VmHWM"][0]) - int(fields["RssFile"][0])) * 1024
    for thread in os.listdir(f"/proc/{pid}/task"):
        with open(f"/proc/{pid}/task/{thread}/children") as children:
            own += sum(map(peak_bytes, children.read().split()))
    return own


if __name__ == "__main__":
    argument = os.urandom(20_000_000)
    with (sheaf.Executor if sys.argv[1] == "sheaf" else loky.ProcessPoolExecutor)(2) as pool:
        assert all(size == len(argument) for size in pool.map(len, [argument] * int(sys.argv[2])))
        peak = peak_bytes(os.getpid())
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    print(sum(usage.ru_utime + usage.ru_stime for usage in usages), peak)
