"""Makes MkDocs treat the manual as GitHub does, so that the same Markdown serves both."""

import posixpath
import re
from pathlib import Path
from typing import Any

REPOSITORY = "https://github.com/sheaf-run/agent/blob/main/"


def slugify(heading: str, separator: str) -> str:
    """Returns GitHub's anchor, which keeps the dash of a flag."""
    return re.sub(r"[^\w\- ]", "", heading.strip().lower()).replace(" ", separator)


def on_config(config: Any) -> Any:
    config["mdx_configs"]["toc"] = {"permalink": True, "slugify": slugify}
    config["nav"] = [{"Contents": "README.md"}]
    for part in (Path(config["docs_dir"]) / "README.md").read_text().split("\n## ")[1:]:
        pages = [{title.replace("`", ""): page} for title, page in re.findall(r"(?m)^\| \[(.+?)\]\((.+?)\)", part)]
        config["nav"].append({part.partition("\n")[0]: pages})
    return config


def on_page_markdown(markdown: str, **_: Any) -> str:
    """Sends the links that lead out of the manual to the repository."""
    return re.sub(r"\]\((\.\./[^)]*)\)", lambda m: f"]({REPOSITORY}{posixpath.normpath('docs/' + m[1])})", markdown)
