# Files for the real programs. $CONDA is a conda environment with pyarrow.
rows=1000000 large_mib=300

picture() { convert -size 64x48 -seed "$2" plasma: jpg:- > "$1"; }

# minimap2 copies its arguments into a line of the header, so it cannot take a name with a newline.
pairs() { unset 'names[5]'; each pair reads/ ''; }

pdf() {
  Rscript -e "pdf('../page.pdf'); plot.new(); title('Page $2')"
  mv ../page.pdf "$1"
}

virtualenv() {
  python3 -m venv --without-pip --system-site-packages .venv
  echo 'factor = 7' > "$(echo .venv/lib/*/site-packages)/only_here.py"
}

python_project() {
  virtualenv
  mkdir stats
  echo 'def total(rows): return sum(int(r["value"]) for r in rows)' > stats/sums.py
  cat > main.py <<'END'
import csv, sys, only_here
from stats.sums import total
print(sys.argv[1], only_here.factor * total(csv.DictReader(open(sys.argv[1]))))
END
}

r_project() {
  echo 'describe <- function(t) paste(toupper(t$name), nchar(t$name), t$value / sum(t$value))' > helper.R
  echo 'source("helper.R"); print(describe(read.csv(commandArgs(TRUE)[1])))' > fit.R
}

parquet_project() {
  PATH=$CONDA/bin:$PATH
  python -c 'import pyarrow.json as j, pyarrow.parquet as p
p.write_table(j.read_json("events.jsonl"), "events.parquet", row_group_size=50000)'
  cat > users.py <<'END'
#!/usr/bin/env python
import sys, pyarrow.parquet
print(*pyarrow.parquet.read_table(sys.argv[1])["user"].to_pylist(), sep="\n")
END
  chmod +x users.py
}

sweep_project() {
  virtualenv
  . .venv/bin/activate
  cat > train.py <<'END'
import json, pickle, sys
from sklearn import datasets, svm
x, y = datasets.load_digits(return_X_y=True)
model = svm.SVC(C=float(sys.argv[1]), gamma=float(sys.argv[2]), random_state=0).fit(x[:500], y[:500])
pickle.dump(model, open(sys.argv[3] + "/model.pkl", "wb"))
print(json.dumps({"score": model.score(x[500:], y[500:])}))
END
}
