"""Encodes, decodes and counts 300,000 records, if its argument is 1."""

import collections
import json
import re
import sys

counts = collections.Counter()
for i in range(300_000 * int(sys.argv[1])):
    record = json.loads(json.dumps(dict(id=i, text="item %d of shop %d" % (i % 977, i % 31))))
    counts.update(re.findall(r"\w+", record["text"]))
print(counts.most_common(3))
