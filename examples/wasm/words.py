"""Prints the name of each text, and the number of its words."""

from pathlib import Path

from tabulate import tabulate

rows = [(path.name, len(path.read_text().split())) for path in sorted(Path("/texts").iterdir())]
print(tabulate(rows, tablefmt="plain"))
