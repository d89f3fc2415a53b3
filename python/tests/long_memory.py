import pytest

from conftest import run_script


@pytest.mark.parametrize("resume", [None, "v1"])
def test_million_items(resume):
    stdout = run_script(f"""
        import resource, sheaf
        results = sheaf.map(lambda item: item["n"], ({{"n": n, "text": "x" * 100}} for n in range(1_000_000)), resume={resume!r})
        assert sum(i == n for i, n in enumerate(results)) == 1_000_000
        print(sum(resource.getrusage(who).ru_maxrss for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)) * 1024)
        """)
    print(stdout)
    assert int(stdout) < 500e6
