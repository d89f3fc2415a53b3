"""Prints the name of a file and the number of its words."""

import sys
from pathlib import Path

path = Path(sys.argv[1])
print(path.name, len(path.read_text().split()))
