"""These need the cluster of SHEAF_ADDR, with ACLs."""

import os

import pytest

import sheaf
from conftest import write
from test_docs import THUMBS


def test_client():
    write("thumbs.hcl", THUMBS)
    client = sheaf.Client()
    run = client.submit("thumbs.hcl", variables={"size": 7}).wait()
    assert (run.status, run.counts["succeeded"], run.logs(1), run.ended >= run.submitted) == ("succeeded", 2, "7\n", True)
    assert (run.download("result") / "stdout").read_text() == "7\n7\n"
    assert run.to_pandas()[["row_state", "state"]].values.tolist() == [["a", "succeeded"], ["b", "succeeded"]]
    assert {p.node for p in run.partitions()} <= {node.id for node in client.nodes()}
    assert client.runs(f'id == "{run.id}"') == [client.run(run.id)] == [run]
    assert next(client.events("run", since=0, filter=f'key == "{run.id}"')).type == "RunRegistered"


def test_client_failures(monkeypatch):
    write("thumbs.hcl", THUMBS)
    client = sheaf.Client()
    failed, slow = (client.submit("thumbs.hcl", variables={"size": size}) for size in (-1, 0))
    with pytest.raises(sheaf.RunFailed, match="exit code 1"):
        failed.wait()
    assert [p.exit_code for p in failed.partitions("failed")] == [1, 1]
    pytest.raises(TimeoutError, slow.wait, 0.1)
    slow.stop()
    assert slow.wait(check=False).status == "cancelled"
    with pytest.raises(sheaf.SheafError, match="nope"):
        client.run("nope")
    token = os.environ["SHEAF_TOKEN"]
    monkeypatch.delenv("SHEAF_TOKEN")
    with pytest.raises(sheaf.SheafError, match="token"):
        sheaf.Client().runs()
    assert list(sheaf.map(abs, [-1], on="cluster", token=token)) == [1]


def test_client_keeps_text():
    import numpy
    write("echo.hcl", """
        variable "word" { default = "default" }
        variable "words" { type = list(string) }
        job "echo" {
          task "t" {
            driver = "exec"
            config {
              command = "echo"
              args    = concat([var.word], var.words)
            }
          }
        }
        """)
    words = ["${1+1}", "${HOME}", "$${a}", "%{if}", "é😀", '\\b"\b', numpy.int64(1)]
    run = sheaf.Client().submit("echo.hcl", variables={"word": None, "words": words}).wait()
    assert run.logs(0) == " ".join(["default", *map(str, words)]) + "\n"
