# Files for the real programs. $CONDA is a conda environment with pyarrow, uv and micromamba.
rows=1000000 large_mib=300

# write PATH creates a file from stdin, with the value of $SHARED. A script is executable.
write() {
  mkdir -p "$(dirname "$1")"
  sed "s|\$SHARED|$SHARED|g" > "$1"
  [ "$(head -c 2 "$1")" != '#!' ] || chmod +x "$1"
}

# other N does the job with the other tool, in ../other. The first call copies the working directory there.
other() {
  [ -e ../other/copied ] || { cp -a . ../other; touch ../other/copied; }
  (cd ../other && bash -e "$1" > stdout 2> stderr) || { cat ../other/stderr; return 1; }
}

# await CONDITION waits for up to three minutes.
await() {
  for _ in {1..900}; do
    if eval "$1"; then return; fi
    sleep 0.2
  done
  return 1
}

# exits CODE COMMAND... compares an exit code.
exits() {
  local got=0
  "${@:2}" || got=$?
  [ $got = "$1" ] || { echo "${*:2}: got exit code $got, want $1" >&2; return 1; }
}

# A task of each_once runs $hold after its effect, so that Ctrl-C arrives where stopping the task would repeat that effect.
hold='[ ! -e "$SHARED/hold" ] || echo >> "$SHARED/held"; while [ -e "$SHARED/hold" ]; do sleep 0.1; done'
sorted_effects() { effects | sort -n | paste -sd ' '; }

# each_once LIST EDIT EXAMPLE... checks that a recipe with `-done LIST` has each effect once. EDIT is a sed script for its command.
# The caller has created the items 1 to 6. It defines `item NAME NUMBER`, `spoil NAME`, `repair NAME`, and `effects`, which prints an
# item's number for each of its effects.
each_once() {
  local list=$1 edit=$2
  shift 2
  finished() { is "$*" sorted_effects; is $# grep -c '' "$list"; }

  echo Ctrl-C # which a terminal sends to the whole process group
  touch "$SHARED"/{hold,held}
  set -m; "$@" & set +m
  await '[ $(wc -l < "$SHARED/held") = 2 ]'
  kill -INT -$!; await 'reported Ctrl-C || ! kill -0 $!'; rm "$SHARED/hold"
  exits 130 wait $!; is "$(effects | wc -l)" grep -c '' "$list"
  "$@"; finished {1..6}

  echo a bad item, and a new one
  item bad 8; spoil bad; item added 7
  exits 3 "$@"; reported /bad; finished {1..7}
  repair bad; "$@"; finished {1..8}

  echo an edited command
  eval "$(declare -f example1 | sed "$edit")"
  item edited 9; "$@"; finished {1..9}

  echo a copied project, without the state in the home directory
  cp -r . ../copy; cd ../copy; HOME=$(mktemp -d)
  item copied 10; "$@"; finished {1..10}
}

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

installers=$CONDA/bin

# lock_packages FACTOR releases that version of only_here as a wheel and as a conda package, and makes the project depend on it.
# The Python of the conda package is that of the system, so that its channel needs no other package.
lock_packages() {
  local root=$(dirname "$PWD")
  python3 - "$1" "$root" <<'END'
import hashlib, io, json, os, sys, tarfile, zipfile
version, root = sys.argv[1:]
module, info = f"factor = {version}\n", f"only_here-{version}.dist-info/"
os.makedirs(root + "/wheels", exist_ok=True)
os.makedirs(root + "/channel/noarch", exist_ok=True)
with zipfile.ZipFile(f"{root}/wheels/only_here-{version}-py3-none-any.whl", "w") as wheel:
    wheel.writestr("only_here.py", module)
    wheel.writestr(info + "METADATA", f"Metadata-Version: 2.1\nName: only-here\nVersion: {version}\n")
    wheel.writestr(info + "WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
    wheel.writestr(info + "RECORD", "")
record = {"name": "only-here", "version": version, "build": "0", "build_number": 0, "depends": [], "subdir": "noarch"}
files = {"lib/only_here.py": module, "bin/python": '#!/bin/sh\nexec /usr/bin/python3 "$@"\n',
         "etc/conda/activate.d/only_here.sh": "export PYTHONPATH=$CONDA_PREFIX/lib\n"}
name = f"only-here-{version}-0.tar.bz2"
with tarfile.open(f"{root}/channel/noarch/{name}", "w:bz2") as package:
    for path, text in {"info/index.json": json.dumps(record), "info/files": "\n".join(files), **files}.items():
        entry = tarfile.TarInfo(path)
        entry.size, entry.mode = len(text), 0o755
        package.addfile(entry, io.BytesIO(text.encode()))
data = open(f"{root}/channel/noarch/{name}", "rb").read()
record.update(size=len(data), sha256=hashlib.sha256(data).hexdigest())
json.dump({"packages": {name: record}}, open(root + "/channel/noarch/repodata.json", "w"))
END
  printf '[project]\nname = "job"\nversion = "1"\nrequires-python = ">=3.9"\ndependencies = ["only-here==%s"]\n' "$1" > pyproject.toml
  "$installers/uv" lock --quiet --no-cache --no-index --find-links "$root/wheels"
  printf 'channels: [file://%s/channel, nodefaults]\ndependencies:\n  - only-here=%s\n' "$root" "$1" > environment.yml
  rm -rf .venv/lib/*/site-packages/__pycache__
  echo "factor = $1" > .venv/lib/*/site-packages/only_here.py
}
