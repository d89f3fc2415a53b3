# Small programs that take the arguments of the real ones, and files for them. Their Python and R are bash.
rows=5000 large_mib=3

program ../bin/convert <<< '{ echo "$2 $3"; cat "$1"; } > "$4"'
program ../bin/pdftotext <<< 'if [ "$2" = - ]; then grep Page "$1"; else grep -q Page "$1" && cp "$1" "${1%.pdf}.txt"; fi'
program ../bin/seqtk <<< "awk 'NR % 4 == 1 { print \">\" substr(\$0, 2) } NR % 4 == 2'"
program ../bin/Rscript <<< 'exec bash "$@"'
program ../bin/minimap2 <<'END'
if [ "$1" = -d ]; then exec cp "$3" "$2"; fi
zcat "${@: -2}" | sed "s/^/$(cksum < "${@: -3:1}") /"
END
program ../bin/samtools <<'END'
case $1 in
sort) if [ $# = 1 ]; then sort; else sort > "$3"; fi ;;
view) cat "${@:2}" ;;
merge) [ "$2" != -f ] || shift; cat "${@:3}" > "$2" ;;
esac
END

picture() { echo "$2" > "$1"; }
pairs() { each pair reads/ ''; }
pdf() { echo "Page $2" > "$1"; }

virtualenv() {
  mkdir -p .venv/bin
  program .venv/bin/python <<< 'exec bash "$@"'
  echo 'PATH=$PWD/.venv/bin:$PATH' > .venv/bin/activate
}

python_project() {
  virtualenv
  mkdir stats
  echo 'total() { cksum "$1"; }' > stats/sums.py
  echo '. stats/sums.py; total "$1"' > main.py
}

r_project() {
  echo 'describe() { wc -m "$1"; }' > helper.R
  echo '. ./helper.R; describe "$1"' > fit.R
}

# The test provides events.parquet, which fits one piece. The program prints the names in its footer.
parquet_project() {
  cp ../events.parquet .
  program users.py <<< 'grep -ao "word\|PAR1" "$1"'
}

sweep_project() {
  virtualenv
  . .venv/bin/activate
  echo 'echo "$1 $2" > "$3/model.pkl"; echo "{\"score\": $2}"' > train.py
}

# The installers write a Python that prints the version of the packages first.
installers=$(dirname "$PWD")/installers
mkdir "$installers"
program "$installers/uv" <<'END'
mkdir -p "$SHEAF_SETUP_DIR/bin"
printf '#!/bin/bash\necho %s; exec bash "$@"\n' "$(cat uv.lock environment.yml 2>/dev/null)" > "$SHEAF_SETUP_DIR/bin/python"
chmod +x "$SHEAF_SETUP_DIR/bin/python"
END
program "$installers/micromamba" <<< "[ \$1 = shell ] || $installers/uv"

lock_packages() {
  echo "$1" | tee uv.lock > environment.yml
  touch pyproject.toml
  program .venv/bin/python <<< "echo $1; exec bash \"\$@\""
}
