"""The examples of the manual, with each target in place of on="cluster"."""

import inspect
import re
from pathlib import Path

import pytest

import sheaf
from conftest import run_script, write

DOCS = Path(__file__).parents[2] / "docs"
CODE_AND_OUTPUT = re.compile(r"(?ms)^```python\n(.*?)^```\n(?:\n```text\n(.*?)^```)?")
BLOCKS = {f"{page}-{number}": block for page in ("python", "recipes")
          for number, block in enumerate(CODE_AND_OUTPUT.findall((DOCS / f"{page}.md").read_text()), 1)
          if page == "python" or 'on="cluster"' in block[0]}  # `make recipes-test` runs the other recipes
EXAMPLES = {name: code for name, (code, _) in BLOCKS.items()}
CLIENT = [name for name, code in EXAMPLES.items() if "Client" in code]

THUMBS = """
    variable "size" { default = 1 }
    job "thumbs" {
      split {
        sweep = { state = ["a", "b"] }
      }
      task "t" {
        driver = "exec"
        config {
          command = "sh"
          args    = ["-c", "echo ${var.size}; [ ${var.size} != 0 ] || sleep 1000; [ ${var.size} -gt 0 ]"]
        }
      }
      retry { attempts = 1 }
    }
    """


def run_example(name, on):
    write("texts/a.txt", "one two")
    write("texts/more/b.txt", "three")
    write("clips/a.wav", "a")
    write("model.bin", "one three")
    write("mymodel.py", "def load(path): return len")
    write("thumbs.hcl", THUMBS)
    code, shown = BLOCKS[name]
    printed = run_script(code.replace('on="cluster"', f"on={on!r}"))
    assert printed == shown or not shown


@pytest.mark.parametrize("name", [pytest.param(name, marks=[pytest.mark.pydata] if "sklearn" in code else [])
                                  for name, code in EXAMPLES.items() if name not in CLIENT])
def test_example(name, on):
    run_example(name, on)


@pytest.mark.parametrize("name", CLIENT)
def test_client_example(name):
    run_example(name, "cluster")


def test_recipes_are_short():
    lengths = [code.count("\n") for name, code in EXAMPLES.items() if name.startswith("recipes")]
    assert len(lengths) == 2 and max(lengths) < 10


def test_named_keywords_are_accepted():
    text = (DOCS / "python.md").read_text().partition("## Client")[0]
    rows = re.search(r"(?s)\| Argument \|.*?\n\n", text)[0].splitlines()
    names = set(re.findall(r"`([a-z_]+)=", text) + re.findall(r"`([a-z_]+)", " ".join(row.split("|")[1] for row in rows if row)))
    assert {"quiet", "with_", "timeout"} <= names
    names -= inspect.signature(sheaf.map).parameters.keys()
    # Flags are parsed in their order, so the last one is the first that is unknown.
    values = dict.fromkeys(sorted(names), 1) | {"on": "local", "env": "A=1", "memory": "1G", "max_memory": "1G", "interpreter": "python3"}
    with pytest.raises(TypeError, match="unexpected keyword argument 'unknown'"):
        sheaf.map(abs, [1], **{**values, "rate": "1/s"}, unknown=1)
