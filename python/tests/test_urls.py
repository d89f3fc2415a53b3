"""These need a web server at SHEAF_TEST_URL, whose files contain their paths, and the cluster that can read it."""

import os
from pathlib import Path

import sheaf


def test_urls():
    def run(numbers):
        urls = sheaf.files(os.environ["SHEAF_TEST_URL"] + "/{" + numbers + "}.txt")
        return list(sheaf.map(lambda path: (1 / int(Path(path).read_text()[1]), os.urandom(8)), urls, on="cluster", resume="v1",
                              errors="return"))

    first, second = run("1,0,2"), run("1,0,2")
    assert (first[0][0], first[1].item, first[2][0]) == (1, os.environ["SHEAF_TEST_URL"] + "/0.txt", 0.5)
    assert second[::2] == first[::2] and type(second[1].error) is ZeroDivisionError
