# Precedes each recipe, and is followed by real.sh or stand-ins.sh. These define how to create each kind of file.
set -euo pipefail
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
mkdir home tmp bin work
export HOME=$PWD/home TMPDIR=$PWD/tmp PATH=$PWD/bin:$PATH
cd work

# With $ON, `agent run` gets -on. Except on Slurm, the nodes see only $SHARED, where the programs and the virtualenv are installed for them.
agent() {
  if [ ! -v ON ] || [ "$1" != run ]; then command agent "$@"; return; fi
  if [ "$ON" = slurm ]; then command agent run -on slurm -nodes 2 -sbatch -c2 "${@:2}"; return; fi
  local root=${PWD%/work}
  [ -e "$SHARED/bin" ] || { mkdir "$SHARED/work"; cp -a ../bin "$SHARED"; [ ! -e .venv ] || cp -a .venv "$SHARED/work"; }
  command agent run -on "$ON" -env SHARED -env "PATH=${PATH//$root/$SHARED}" "${@:2}"
}

names=(plain 'a b' "it's \"quoted\"" '$(touch hacked)' '-n' $'new\nline')

# each COMMAND PREFIX SUFFIX calls COMMAND with a path and a number for each name.
each() {
  mkdir -p "$(dirname "$2x")"
  for i in "${!names[@]}"; do "$1" "$2${names[i]}$3" $((i + 1)); done
}

# program PATH creates a shell script from stdin.
program() { { echo '#!/bin/bash'; cat; } > "$1"; chmod +x "$1"; }

# printed compares the stdout of the last example with stdin, which must not be empty.
printed() { cat > ../want; [ -s ../want ] && diff ../want ../stdout; }

# reported finds a string in the stderr of the last example.
reported() { grep -qF -- "$1" ../stderr; }

# newer lists the files below a directory that changed since `mark`.
mark() { find "$1" -type f -exec touch -d 2001-01-01 {} +; }
newer() { find "$1" -type f -newermt 2001-01-02; }

# rewritten DIRECTORY... lists the files there that are new, or were written again, since its last call.
rewritten() {
  touch ../stamps
  find "$@" -type f ! -path '*/.*' -printf '%i %T@ %p\n' | sort > ../stamps.new
  comm -13 ../stamps ../stamps.new | cut -d ' ' -f 3- | sort | paste -sd ' '
  mv ../stamps.new ../stamps
}

# is WANT COMMAND... compares what a command prints.
is() {
  local got=$("${@:2}")
  [ "$got" = "$1" ] || { echo "${*:2}: got '$got', want '$1'" >&2; return 1; }
}

table() { printf 'name,value\nÄrger,%d\nzebra,20\nApfel,3\n' "$2" > "$1"; }
log() { printf 'start\nerror %d\n' "$2" > "$1"; }
pair() { fastq "$2" 1 | gzip > "$1_R1.fq.gz"; fastq "$2" 2 | gzip > "$1_R2.fq.gz"; }
events() { seq "$rows" | awk '{ printf "{\"user\": %d, \"n\": %d}\n", $1 * $1 % 97, $1 }'; }

# The worker notes which file it has loaded. large_mib is 300 for the real programs.
inference_project() {
  truncate -s "$((large_mib * 1024 / 300))M" model.bin
  cat > infer.py <<'END'
import json, os, shutil
model = open("model.bin", "rb").read()
print(os.stat("model.bin").st_ino, file=open(os.environ["SHARED"] + "/loads", "a"), flush=True)
with open(os.environ["SHEAF_WORKER_IN"]) as requests, open(os.environ["SHEAF_WORKER_OUT"], "w") as replies:
    print('{"ready":1}', file=replies, flush=True)
    for request in map(json.loads, requests):
        shutil.copy(request["items"][0], request["out"])
        print(json.dumps({"id": request["id"], "exit_code": 0}), file=replies, flush=True)
END
}

# fastq SEED MATE prints one end of 50 fragments of the reference.
fastq() {
  awk -v seed="$1" -v mate="$2" 'NR == 2 { for (i = 0; i < 50; i++) {
    read = substr($0, 1 + 300 * i + seed + 200 * (mate - 1), 100); quality = read; gsub(/./, "I", quality)
    printf "@r%d.%d\n%s\n+\n%s\n", seed, i, read, quality } }' ref/genome.fa
}

reference() {
  mkdir -p ref
  awk -v seed="$1" 'BEGIN { srand(seed); print ">g"; for (i = 0; i < 20000; i++) printf "%s", substr("ACGT", 1 + int(4 * rand()), 1)
    print "" }' > ref/genome.fa
}

# aligned REFERENCE FLAGS BAM... compares alignments with those of the plain programs.
aligned() {
  for r1 in reads/*_R1.fq.gz; do minimap2 $2 "$1" "$r1" "${r1%1.fq.gz}2.fq.gz" | samtools sort | samtools view; done | sort > ../want
  [ "$(wc -l < ../want)" -ge 500 ]
  for bam in "${@:3}"; do samtools view "$bam"; done | sort | diff ../want -
}

# resized compares small/ with the pictures of the plain program.
resized() {
  for f in photos/*.jpg photos/*/*.jpg; do
    mkdir -p "../plain/$(dirname "$f")"
    convert "$f" -resize 50% "../plain/$f"
  done
  diff -r ../plain/photos small
}

# extracted compares the text beside each PDF with that of the plain program.
extracted() {
  for f in pdfs/*/*.pdf; do
    grep -q Page "${f%.pdf}.txt"
    pdftotext "$f" - | cmp - "${f%.pdf}.txt"
  done
}

# trained compares the models and scores in runs/ with those of the plain program.
trained() {
  for C in 0.1 10; do for gamma in 0.001 0.01; do
    score=$(python train.py $C $gamma .. | tail -1 | tr -dc 0-9.)
    grep -Fx "$C,$gamma,succeeded,0,$score," runs/results.csv
    cmp ../model.pkl "runs/C=$C,gamma=$gamma/model.pkl"
  done; done
  grep -x C,gamma,status,exit_code,score,last_line runs/results.csv
}

# start_nodes starts a cluster of three nodes, whose installers know no index on the internet.
start_nodes() {
  export UV_OFFLINE=1
  (cd .. && exec agent dev -clients 3 -data-dir nodes -http-port 0 -rpc-port 0 -gossip-port 0 -log-level info > nodes.log 2>&1) &
  nodes=$!
  trap 'kill $nodes; wait $nodes' EXIT
  until grep -qs '^ready at' ../nodes.log; do kill -0 $nodes; sleep 0.05; done
  export SHEAF_ADDR=$(sed -n 's/^ready at \([^ ]*\).*/\1/p' ../nodes.log)
}

# built_once checks that no node has built an environment twice. The first run had no installer, so one build each has failed.
built_once() {
  sed -n 's|.*building an environment.* run=\([^ ]*\) .*directory=\(.*\)/env-.*|\1 \2|p' ../nodes.log |
    awk 'NR == 1 { first = $1 } $1 != first { print $2 }' > ../builds
  [ "$(wc -l < ../builds)" -ge 5 ] && [ -z "$(sort ../builds | uniq -d)" ]
}

in_virtualenv() { for f in data/*.csv; do .venv/bin/python main.py "$f"; done; }
