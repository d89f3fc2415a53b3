package main

import (
	"fmt"
	"strings"
)

// Sheaf writes to result, and the baselines to out and joined.
const (
	runLocal = "agent job run -local job.hcl -o result"
	runMake  = "make -rj2" // its built-in rules would slow it down

	// forgetAll makes the next run a first one, with its inputs in the page cache.
	forgetAll   = "rm -rf result out joined home; mkdir out home; find texts -type f -exec cat {} + >/dev/null"
	keepAll     = ":"
	dropResults = "rm -rf result out joined; mkdir out"

	sameFiles = "diff -r out result/outputs/out"
	sameWords = "cmp joined result/outputs/counts/words.txt"
)

// Scripts that write $n inputs: small ones, and ones of $size bytes. No two are equal.
const (
	smallTexts = `for i in $(seq -w $n); do printf "text $i has line %s\n" {1..50} >texts/$i.txt; done; `
	largeTexts = `for i in $(seq -w $n); do head -c $size <(yes "text $i: $(seq -s ' ' 20)") >texts/$i.txt; done; `
)

// wordsJob is the job of docs/quickstart.md.
const wordsJob = `job "words" {
  reuse = true
  input "texts" { source = "texts" }
  split { glob = "*.txt" }
  shell = "echo ${item.name} $(wc -w < ${item.path}) > counts/words.txt"
  output "counts" { merge = "concat" }
}
`

// The work of wordsJob by other means.
var (
	wordsXargs  = eachText(`echo $1 $(wc -w <texts/$1) >out/$1`) + "; cat out/* >joined"
	wordsRules  = textRules(`echo $* $$(wc -w <$<) >$@`)
	wordsResume = `agent run -q -resume 'texts/*.txt' -- 'echo {/} $(wc -w < {}) > result/{/}'`
)

// addShellTools precedes buildImage, and adds this machine's programs for wordsXargs with their libraries.
const addShellTools = `root=$0/image/root; mkdir -p "$root"/{bin,dev,proc,tmp,work}; tools=$(type -P bash sh cat ln ls mkdir wc xargs)
cp $tools "$root/bin"; cp --parents $(ldd $tools | awk '/\(0x/ && $(NF-1) ~ /^\// { print $(NF-1) }' | sort -u) "$root"
`

// oneContainer writes a bundle for runc that runs wordsXargs in the same image.
var oneContainer = `cp ../image.tar .; cp -r ../image/root rootfs; cat >loop.sh <<'END'
` + wordsXargs + `
END
cat >config.json <<END
{"ociVersion": "1.0.2", "root": {"path": "rootfs", "readonly": true},
 "process": {"cwd": "/work", "env": ["PATH=/bin"], "args": ["bash", "-e", "loop.sh"]},
 "mounts": [{"destination": "/proc", "type": "proc"}, {"destination": "/dev", "type": "tmpfs"},
  {"destination": "/work", "source": "$PWD", "options": ["bind"]}],
 "linux": {"namespaces": [{"type": "user"}, {"type": "mount"}, {"type": "pid"}],
  "uidMappings": [{"hostID": $(id -u), "size": 1}], "gidMappings": [{"hostID": $(id -g), "size": 1}]}}
END
`

const runContainer = "runc --root home/runc run words"

// manyResults leaves a finished run of $n partitions, its whole result in tree, and its outputs in files.
const (
	manyJob = `variable "n" {}
job "many" {
  count = var.n
  shell = "echo ${partition.index} | tee out/${partition.index}"
  output "out" {}
}`
	manyResults = "agent job run -on cluster job.hcl -var n=$n -o result; cp -r result/outputs/out files; mv result tree"
)

// submitForm submits a job as in docs/http.md, waits for its end and fetches its output.
const submitForm = `api=$SHEAF_ADDR/v1; index=0
curl -fsS -X PUT $api/jobs -F jobspec=@job.hcl -F id=words-$pair >summary
until grep -q '"ended"' summary; do
  index=$(curl -fsS -o summary -w '%header{x-sheaf-index}' "$api/job/words-$pair/summary?index=$index")
done
curl -fsS -o result "$api/job/words-$pair/merged?path=counts/words.txt"`

// editTexts makes all inputs new to a cluster, which remembers both uploads and results.
const editTexts = dropResults + `; sed -i "1s/^/$pair/" texts/*`

// everydayRows are the rows of the part everyday. The part joblib has those of Python.
var everydayRows = []everydayRow{
	{key: "version", name: "agent version", pairs: localPairs, reset: keepAll, own: "agent version", peer: "make --version"},
	{key: "validate", name: "job validate", n: 3, pairs: localPairs, job: wordsJob, rules: wordsRules, setup: smallTexts,
		reset: keepAll, own: "agent job validate job.hcl", peer: "make -n"},

	{key: "words.3", name: "the quickstart's job, 3 files", timesUnchanged: true, n: 3, pairs: localPairs, job: wordsJob,
		setup: smallTexts, own: runLocal, peer: wordsXargs, rules: wordsRules, check: sameWords},
	{key: "words.300", name: "the quickstart's job, 300 files", goal: 1.8, timesUnchanged: true, n: 300, job: wordsJob,
		setup: smallTexts, own: runLocal, peer: wordsXargs, rules: wordsRules, check: sameWords},
	{key: "words.5000", name: "the quickstart's job, 5,000 files", goal: 1.5, timesUnchanged: true, unchangedGoal: 16, n: 5000, pairs: 3,
		job: wordsJob, setup: smallTexts, own: runLocal, peer: wordsXargs, rules: wordsRules, check: sameWords},

	{key: "wc", name: "wc -l of 20 files of 100 MB", goal: 2, timesUnchanged: true, n: 20, size: 100e6,
		job: textJob("wc", "wc -l < ${item.path} > out/${item.name}"), setup: largeTexts,
		own: runLocal, peer: eachText("wc -l <texts/$1 >out/$1"), rules: textRules("wc -l <$< >$@"), check: sameFiles},
	{key: "cp", name: "cp of 20 files of 100 MB", goal: 1.8, timesUnchanged: true, n: 20, size: 100e6, pairs: 3,
		job: textJob("cp", "cp ${item.path} out/"), setup: largeTexts, own: runLocal, peer: eachText("cp texts/$1 out/"),
		rules: "all: $(subst texts/,out/,$(wildcard texts/*))\nout/%: texts/%; cp $< $@", check: sameFiles},
	{key: "broadcast", name: "a broadcast of 500 MB to 20 tasks", goal: 4, n: 20, size: 500e6,
		job: withBlock(textJob("head", "head -c 99 ref/model > out/${item.name}"),
			"input \"ref\" {\nsource = \"ref\"\nbroadcast = true\n}"),
		setup: smallTexts + "mkdir ref; head -c $size /dev/urandom >ref/model",
		own:   runLocal, peer: eachText("head -c 99 ref/model >out/$1"), check: sameFiles},
	{key: "concat", name: "concat of 500 MB", goal: 1.3, n: 5, size: 100e6,
		job: strings.Replace(wordsJob, "echo ${item.name} $(wc -w < ${item.path})", "cat ${item.path}", 1), setup: largeTexts,
		own: runLocal, peer: eachText("cat texts/$1 >out/$1") + "; cat out/* >joined", check: sameWords},
	{key: "publish", name: "publish 500 MB to a directory", goal: 2.4, n: 5, size: 100e6,
		job:   withBlock(textJob("publish", "cp ${item.path} out/"), `publish { to = "file://HERE/result" }`),
		setup: largeTexts + `sed -i "s|HERE|$PWD|" job.hcl`, reset: forgetAll + "; mkdir result",
		own: "agent job run -local job.hcl", peer: eachText("cp texts/$1 out/") + "; sync out/*",
		check: `cmp <(cat out/*) <(find result -name '*.txt' | sort | xargs cat)`},
	{key: "records", name: "records of a CSV of 500 MB", goal: 1.9, size: 10e6,
		job: strings.NewReplacer(`{ glob = "*.txt" }`, "{\nglob = \"*.csv\"\nrecords = \"csv\"\nheader = 1\n}",
			"echo ${item.name} $(wc -w < ${item.path})", "cat texts/* | grep -c ,GET,").Replace(wordsJob),
		setup: "{ echo id,time,method,path,status; seq -f %08.0f,2026-03-01T10:00:00,GET,/item/123456,200 $size; } >texts/log.csv",
		own:   runLocal, peer: "parallel --will-cite -j2 --pipepart --block 64M --header : -a texts/log.csv grep -c ,GET, >joined",
		check: `for f in joined result/outputs/counts/words.txt; do (($(paste -sd+ $f) == size)); done`},
	{key: "rows", name: "300 rows", goal: 1.4, n: 300, job: fmt.Sprintf(doubleJob, `rows = "table.csv"`),
		setup: "{ echo x; seq $n; } >table.csv", own: runLocal, peer: doubleXargs, check: sameFiles},
	{key: "sweep", name: "a sweep of 300", goal: 1.4, n: 300, job: fmt.Sprintf(doubleJob, `sweep = { x = "1..LAST" }`),
		setup: "sed -i s/LAST/$n/ job.hcl", own: runLocal, peer: doubleXargs, check: sameFiles},

	{key: "reduce", name: "300 files with reduce", goal: 3.5, n: 300, setup: smallTexts,
		job: withBlock(wordsJob, "reduce \"rank\" {\nshell = \"sort -r counts/words.txt > ranks/all\"\noutput \"ranks\" {}\n}"),
		own: runLocal, peer: wordsXargs + "; sort -r joined >sorted",
		check: `cmp sorted "$(find result -path '*/ranks/all' -print -quit)"`},
	{key: "archive", name: "300 files from an archive by HTTPS", goal: 3.5, n: 300, service: (*everydayRun).serveHTTPS,
		job:   strings.Replace(wordsJob, `source = "texts"`, `source = "WEB/texts.tgz#unpack"`, 1),
		setup: smallTexts + `tar -czf texts.tgz -C texts .; sed -i "s|WEB|$web|" job.hcl`, reset: forgetAll + "; rm -r texts; mkdir texts",
		own: runLocal, peer: "curl -fsS $web/texts.tgz | tar -xzC texts; " + wordsXargs, check: sameWords},
	{key: "three", name: "three jobs, 300 files", goal: 1.6, timesUnchanged: true, unchangedGoal: 31, n: 300, setup: smallTexts,
		job: stageJob("one", "texts") + stageJob("two", "job://one/out") + stageJob("three", "job://two/out"),
		own: runLocal, peer: runMake,
		rules: "all: $(patsubst texts/%,out/%.3,$(wildcard texts/*))\n" +
			"out/%.1: texts/%; cat $< >$@\nout/%.2: out/%.1; cat $< >$@\nout/%.3: out/%.2; cat $< >$@",
		check: `cmp <(cat out/*.3) <(cat result/three/out/*)`},
	{key: "ssh", name: "300 files on ssh:local", goal: 4.6, n: 300, job: wordsJob, setup: smallTexts,
		own: "agent job run -on ssh:local job.hcl -o result", peer: wordsXargs, check: sameWords},
	{key: "resume", name: "agent run -resume, 300 files", goal: 2, timesUnchanged: true, n: 300, setup: smallTexts,
		reset: forgetAll + "; mkdir result", own: wordsResume, peer: eachText(`echo $1 $(wc -w <texts/$1) >out/$1`), rules: wordsRules,
		check: "diff -r out result"},
	{key: "gzip", name: "agent run -resume, gzip of 1,200 logs", goal: 0.9, n: 1200, size: 50e3, reset: forgetAll + "; mkdir result",
		setup: `for i in $(seq -w $n); do head -c $size <(seq -f "2026-03-01T10:00:$i GET /item/%.0f 200" 1000 7 99999) >texts/$i; done`,
		own:   `agent run -q -resume 'texts/*' -- 'gzip -nc {} > result/{/}.gz'`, peer: eachText("gzip -nc texts/$1 >out/$1.gz"),
		check: "diff -r out result"},

	// A run before the pairs unpacks the image. Without a PATH, Sheaf finds no Apptainer, and uses runc.
	{key: "runc", name: "an image with rootless runc, 100 files", goal: 7.1, n: 100, job: imageJob,
		setup: smallTexts + oneContainer + "PATH=/nonexistent ../" + runLocal, reset: dropResults,
		own: "PATH=/nonexistent ../" + runLocal, peer: runContainer, check: sameWords},
	{key: "containerd", name: "an image with containerd as root, 300 files", goal: 7.8, n: 300, service: (*everydayRun).serveContainerd,
		job: imageJob, setup: smallTexts + oneContainer + "mkdir out", reset: "rm -rf result joined out/*",
		own: runLocal, peer: runContainer, check: sameWords},

	{key: "cluster", name: "300 files on a cluster", goal: 4, timesUnchanged: true, n: 300, service: (*everydayRun).serveCluster,
		job: wordsJob, setup: smallTexts, reset: editTexts,
		own: "agent job run -on cluster job.hcl -o result", peer: wordsXargs, rules: wordsRules, check: sameWords},
	{key: "form", name: "300 files by an HTTP form", goal: 3.6, n: 300, service: (*everydayRun).serveCluster,
		job: wordsJob, setup: smallTexts + `sed -i "/source/s|= \"|&$PWD/|" job.hcl`, reset: editTexts,
		own: submitForm, peer: wordsXargs, check: "cmp joined result"},
	{key: "upload", name: "one file of 500 MB on a cluster", goal: 2.7, size: 500e6, pairs: 3, service: (*everydayRun).serveCluster,
		job: textJob("wc", "wc -l < ${item.path} > out/lines"), reset: dropResults + "; head -c $size /dev/urandom >texts/large.txt",
		own: "agent job run -on cluster job.hcl -o result", peer: "rsync -a texts/ out; sync out/*; wc -l <out/large.txt >joined",
		check: "cmp joined result/outputs/out/lines"},
	{key: "results", name: "job results, 5,000 partitions", goal: 2.2, n: 5000, service: (*everydayRun).serveCluster, job: manyJob,
		setup: manyResults, reset: "rm -rf result out", own: "agent job results many -o result", peer: "cp -r tree out",
		check: "diff -r out result"},
	{key: "logs", name: "job logs, 5,000 partitions", goal: 19, n: 5000, service: (*everydayRun).serveCluster, job: manyJob,
		setup: manyResults, reset: keepAll, own: "agent job logs many >logs", peer: "cat files/* >joined",
		check: "(($(wc -l <logs) >= n))"},
	{key: "list", name: "job list", n: 3, pairs: localPairs, service: (*everydayRun).serveCluster, job: manyJob,
		setup: manyResults, reset: keepAll, own: "agent job list", peer: "curl -fsS $SHEAF_ADDR/v1/jobs"},
}

// imageJob is wordsJob in an image, and without reuse, like the job of the README.
var imageJob = strings.Replace(wordsJob, "reuse = true", `image = "docker-archive:image.tar"`, 1)

// doubleJob doubles each x of the split that is put in.
const (
	doubleJob = `job "double" {
  split { %s }
  shell = "expr ${row.x} + ${row.x} > out/${row.x}"
  output "out" {}
}`
	doubleXargs = `seq $n | xargs -P2 -n1 bash -c 'expr $1 + $1 >out/$1' -`
)

// textJob returns a job that runs a script for each file in texts, with the output out.
func textJob(name, script string) string {
	return fmt.Sprintf(`job %q {
  reuse = true
  input "texts" { source = "texts" }
  split { glob = "*.txt" }
  shell = %q
  output "out" {}
}
`, name, script)
}

// stageJob returns a job that copies each file of a source.
func stageJob(name, source string) string {
	return strings.Replace(textJob(name, "cat ${item.path} > out/${item.name}"), `source = "texts"`, fmt.Sprintf("source = %q", source), 1)
}

// withBlock adds a block to a job.
func withBlock(job, block string) string { return strings.TrimSuffix(job, "}\n") + block + "\n}\n" }

// eachText returns a command that runs a script for each name in texts, which is its $1.
func eachText(script string) string { return "ls texts | xargs -P2 -n1 bash -c '" + script + "' -" }

// textRules returns a Makefile that makes a file in out from each one in texts, and joins them.
func textRules(recipe string) string {
	return "joined: $(subst texts/,out/,$(wildcard texts/*)); @cat out/* >$@\nout/%: texts/%; @" + recipe
}
