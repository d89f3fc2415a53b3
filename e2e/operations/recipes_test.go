package operations

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/slurmtest"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

const (
	recipesFile = "../../docs/recipes.md"
	nobody      = 65534 // the user and group that follow the recipes
)

var conda = flag.String("conda", "",
	"run the recipes with the real programs, and pyarrow, uv and micromamba from the conda environment in this `directory`")

// recipes has a script for each section of the page. `example N` runs the section's Nth block. The functions are those of
// testdata/recipes.
var recipes = map[string]string{
	"Align paired reads": `reference 1; pairs
		example 1; aligned ref/genome.fa '-ax sr' all.bam
		pair 'reads/a b' 9; rewritten bams > /dev/null
		example 1; aligned ref/genome.fa '-ax sr' all.bam
		is 'bams/a b.bam' rewritten bams
		sed -i '2s/^/ACGT/' ref/genome.fa
		example 1; aligned ref/genome.fa '-ax sr' all.bam
		rm reads/plain_R2.fq.gz; mark bams
		example 1 || true; reported plain_R1; [ -z "$(newer bams)" ]`,
	"Resize a tree of pictures": `each picture photos/ .jpg; each picture 'photos/-x y/' .jpg; touch photos/notes.txt
		example 1; resized`,
	"Extract text from PDFs": `each pdf pdfs/2019/ .pdf; echo junk > 'pdfs/2019/scan 3.pdf'
		example 1; reported '1 of 7 failed'; reported 'pdfs/2019/scan 3.pdf'
		pdf 'pdfs/2019/scan 3.pdf' 7; mark pdfs
		example 2; [ "$(newer pdfs)" = 'pdfs/2019/scan 3.txt' ]; extracted`,
	"A Python project": `python_project; each table data/ .csv
		example 1; for f in data/*.csv; do python main.py "$f"; done | printed`,
	// The nodes get uv only after the first two runs.
	"A Python project on a cluster": `python_project; each table data/ .csv; start_nodes; lock_packages 7
		example 1 || true; reported 'uv is not installed'
		agent run -on cluster -python -with "$installers/uv" data/*.csv -- python main.py > ../stdout; in_virtualenv | printed
		ln -s "$installers"/{uv,micromamba} ../bin
		check() {
			lock_packages 7; "$@"; in_virtualenv | printed
			table data/-n.csv $2$2; "$@"; in_virtualenv | printed; reported '5 of 6'
			lock_packages 8; "$@"; in_virtualenv | printed; reported '0 of 6'
		}
		check example 1; check example 2; built_once`,
	"Inference with a large model": `inference_project; each log clips/ .wav; each log clips/ .ogg
		example 1; [ $(wc -l < $SHARED/loads) -le 6 ]
		[ -v ON ] || { [ $(wc -l < $SHARED/loads) -le 2 ] && [ $(sort -u $SHARED/loads) = $(stat -c %i model.bin) ]; }
		for f in clips/*; do cmp "$f" "labels/${f#*/}"; done`,
	"An R script": `r_project; each table data/ .csv
		example 1; for f in data/*.csv; do Rscript fit.R "$f"; done | printed`,
	"Group a large JSONL or Parquet file": `events > events.jsonl; parquet_project
		example 1; jq .user events.jsonl | sort | uniq -c | printed
		example 2; ./users.py events.parquet | sort | uniq -c | printed`,
	"Keep neighbours from repeating work": `each table tests/test_ .py; each table sheet .tex; touch README.md
		program ../bin/pytest <<< 'test -e README.md; ls -l tests > /dev/null; cat "$2"'
		program ../bin/pdflatex <<< '[ "$texmf_casefold_search" = 0 ] || ls; cat "$2"'
		example 1; echo more > README.md; touch notes.txt; table tests/test_-n.py 9
		example 1; reported '5 of 6 items done'; reported '6 of 6 items done'`,
	"Convert office documents": `each table docs/ .odt
		program ../bin/soffice <<< 'mkdir "${1#*file://}/lock"; name=${7##*/}; cp "$7" "$6/${name%.odt}.pdf"'
		example 1; for f in docs/*.odt; do name=${f#docs/}; cmp "$f" "pdf/${name%.odt}.pdf"; done`,
	"Change one parameter of a pipeline": `example 1; reported ": 1 reused"; reported ": 1 succeeded (changed task"`,
	"A parameter sweep":                  `sweep_project; example 1; trained`,
	// The program holds its memory for a second, because without cgroups the use is sampled.
	"Tasks whose memory differs tenfold": `sample() { echo $(($2 == 2 ? large_mib : large_mib / 10)) > "$1"; }; each sample samples/ ''
		program assemble <<< 'echo >> "$SHARED/attempts.$(cat "$1")"; { head -c $(cat "$1")M /dev/zero; sleep 1; } | tail | wc -c'
		example 1; [ $(wc -l < $SHARED/attempts.$large_mib) = $((large_mib > 256 ? 2 : 1)) ]; sed -n 8p ../stdout | grep 'MiB.*samples/'
		sed -i '7,$d' ../stdout; for f in samples/*; do echo $(($(cat "$f") << 20)); done | printed`,
	// Each attempt adds a copy of its item to its checkpoint, and the second one succeeds.
	"Resume a long task": `each table models/ ''
		program simulate <<< 'state=$SHEAF_CHECKPOINT_DIR/step; cat "$1" >> "$state"; [ $(wc -l < "$state") -gt 4 ] && cat "$state"'
		example 1; for f in models/*; do cat "$f" "$f"; done | printed`,
	"Debug one failed task": `each table tables/ ''; echo broken > tables/-n; program check <<< 'cat "$1"; grep -q value "$1"'
		example 1; reported './check tables/-n'; grep -E '^1 .*failed' ../stdout
		example 2; tail -1 ../stdout | grep -x broken`,
}

// TestRecipes follows the page without root, on files with awkward names, and compares each result with that of the plain programs.
func TestRecipes(t *testing.T) { onEachTarget(t, testRecipes) }

func testRecipes(t *testing.T, on target) {
	blocks, _ := readPage(t, recipesFile)
	examples := map[string][]string{}
	for _, b := range blocks {
		if _, ok := realJobs[b.section]; ok || b.kind == "python" { // e2e/python runs the latter
			continue
		}
		if _, ok := recipes[b.section]; !ok || b.kind != "sh" {
			t.Errorf("%s:%d: got a block of kind %q in %q, want commands in a section that has a script", b.page, b.line, b.kind, b.section)
		}
		examples[b.section] = append(examples[b.section], b.text)
	}
	for section, script := range recipes {
		if on.env == nil || !strings.HasSuffix(section, "on a cluster") { // that one starts its own
			on.run(t, section, script, examples[section]...)
		}
	}
}

// TestOneLiners does the same for the commands that introduce agent run, and for a command with each kind of item.
func TestOneLiners(t *testing.T) { onEachTarget(t, testOneLiners) }

func testOneLiners(t *testing.T, on target) {
	blocks, _ := readPage(t, "../../docs/run.md")
	// A name with a newline cannot be a line of stdin.
	on.run(t, "run.md", `each log logs/ .log; each log 'logs/z -/' .log; logs=(logs/*.log logs/*/*.log)
			program train <<< 'echo "$1 $2" > "$3/model"'
			example 1; for f in "${logs[@]}"; do wc -l "$f"; done | printed
			example 2; gunzip -r small; diff -r logs small
			example 3; grep -H error "${logs[@]}" | printed
			find logs -name 'new*' -delete
			example 4; find logs -name '*.log' -exec sha256sum {} + | printed
			example 5; for C in 0.1 10; do for seed in 1 2 3; do grep -x "$C $seed" runs/C=$C,seed=$seed/model; done; done`,
		strings.Split("agent run 'logs/**/*.log' -- wc -l {}\n"+strings.TrimSpace(blockWith(t, blocks, "like xargs")), "\n")...)
	for _, c := range []struct{ name, command, script string }{
		{"beside the input", `agent run 'pdfs/**/*.pdf' -- pdftotext {}`, `each pdf pdfs/2019/ .pdf; example 1; extracted`},
		{"resume", `agent run 'data/*.csv' -resume -- python main.py {}`,
			`python_project; . .venv/bin/activate; each table data/ .csv; plain() { for f in data/*.csv; do python main.py "$f"; done; }
			example 1; plain | printed
			table data/-n.csv 9; example 1; plain | printed; reported '5 of 6'
			sed -i 's/sum(int/max(int/; s/cksum/wc/' stats/sums.py; example 1; plain | printed; reported stats/sums.py`},
		{"batches", `agent run 'texts/*' -n 50 -- ./embed.py {}`,
			`for n in {1..10}; do each log texts/ $n; done; program embed.py <<< 'echo $#; cksum "$@"'; texts=(texts/*)
			example 1; { ./embed.py "${texts[@]:0:50}"; ./embed.py "${texts[@]:50}"; } | printed`},
		{"groups", `agent run 'reads/*.fq.gz' -group-by '([^/]*)_R[12]' -with ref -o bams -- ` +
			`'minimap2 -a ref/g.mmi {} | samtools sort -o {out}.bam'`,
			`reference 1; pairs; minimap2 -d ref/g.mmi ref/genome.fa
			example 1; aligned ref/g.mmi -a bams/*.bam; for name in "${names[@]}"; do [ -s "bams/$name.bam" ]; done`},
		{"pieces", `agent run big.fastq -pipe -- seqtk seq -A > big.fasta`,
			`reference 1; for n in {1..20}; do fastq $n 1; done > big.fastq; example 1; seqtk seq -A < big.fastq | cmp - big.fasta`},
		{"lines", `find . -name '*.wav' | agent run -- ./transcribe {}`,
			`unset 'names[5]'; each log ./ .wav; program transcribe <<< 'cksum "$1"'
			example 1; find . -name '*.wav' -exec ./transcribe {} \; | printed`},
		{"leading dashes", `agent run '*.jpg' -o small -- convert {} -resize 50% {out}`,
			`each picture ./ .jpg; example 1; for f in *.jpg; do convert "./$f" -resize 50% ../want.jpg; cmp ../want.jpg "small/$f"; done`},
	} {
		on.run(t, c.name, c.script, c.command)
	}
	blocks, _ = readPage(t, "../../docs/pipelines.md")
	on.run(t, "pipeline", "cat > align.hcl <<'END'\n"+blockWith(t, blocks, `job "align"`)+`END
			reference 1; pairs; example 1; aligned ref/genome.fa '-ax sr' out/merge/merged/all.bam`,
		"agent run align.hcl -o out")
}

// blockWith returns the text of the first block that contains a string.
func blockWith(t *testing.T, blocks []block, part string) string {
	t.Helper()
	i := slices.IndexFunc(blocks, func(b block) bool { return strings.Contains(b.text, part) })
	if i < 0 {
		t.Fatalf("no block contains %q", part)
	}
	return blocks[i].text
}

// target is where the tasks of the examples run.
type target struct {
	hasRealPrograms bool // also without -conda

	home, shared string             // directories that the tasks do not see, and that they see
	env          []string           // selects the cluster; nil for this machine
	ssh          *sshtest.Network   // nil unless the tasks run there
	slurm        *slurmtest.Cluster // likewise
}

// onEachTarget runs a test with the examples as they are written, and with each other value of -on added.
func onEachTarget(t *testing.T, test func(*testing.T, target)) {
	t.Run("local", func(t *testing.T) { test(t, target{home: harness.TempDir(t), shared: harness.TempDir(t)}) })
	t.Run("cluster", func(t *testing.T) {
		c, home := harness.StartRemoteCluster(t, nobody, "")
		test(t, target{home: home, shared: c.Shared, env: append(c.UserEnv(), "ON=cluster")})
	})
	t.Run("ssh", func(t *testing.T) { test(t, withSSH(t, "ON=ssh:h1,h2,h3")) })
	t.Run("slurm", func(t *testing.T) { test(t, withSlurm(t, "ON=slurm")) })
}

// withSSH starts the hosts h1, h2 and h3.
func withSSH(t *testing.T, env ...string) target {
	home := harness.TempDir(t)
	n, err := sshtest.Start(t.Context(), harness.TempDir(t), []string{"", "", ""}, home, harness.Binary)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Stop)
	return target{home: home, shared: harness.TempDir(t), env: env, ssh: n}
}

// withSlurm starts a Slurm cluster, whose nodes see home.
func withSlurm(t *testing.T, env ...string) target {
	return target{home: harness.TempDir(t), shared: harness.TempDir(t), env: env, slurm: slurmtest.StartIsolated(t, 2, 16)}
}

// shortForm lists the examples of the short form over SSH and on Slurm, where each command starts its own clients.
var shortForm = []string{"Resize a tree of pictures", "Debug one failed task", "pipeline"}

// run follows a script in a subtest.
func (on target) run(t *testing.T, name, script string, examples ...string) {
	if on.ssh == nil && on.slurm == nil || slices.Contains(shortForm, name) || harness.Long {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			on.follow(t, script, examples...)
		})
	}
}

// follow runs a script in a new directory, without root. The script must run each of the examples.
func (on target) follow(t *testing.T, script string, examples ...string) {
	t.Helper()
	dir, err := os.MkdirTemp(on.home, "")
	shared, sharedErr := os.MkdirTemp(on.shared, "")
	if err := errors.Join(err, sharedErr, os.Chown(shared, nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	programs := "real.sh"
	if *conda == "" && !on.hasRealPrograms {
		programs = "stand-ins.sh"
	}
	var prelude strings.Builder
	for _, name := range []string{"common.sh", programs} {
		b, err := os.ReadFile("testdata/recipes/" + name)
		if err != nil {
			t.Fatal(err)
		}
		prelude.Write(b)
	}
	for i, example := range examples {
		if !strings.Contains(script, fmt.Sprint("example ", i+1)) {
			t.Errorf("got a script without example %d, want it to run\n%s", i+1, example)
		}
		fmt.Fprintf(&prelude, "example%d() {\n", i+1)
		for line := range strings.Lines(example) {
			fmt.Fprintln(&prelude, exitCode.ReplaceAllString(strings.TrimSpace(line), "&& ends=0 || ends=$$?; [ $$ends = $1 ]"))
		}
		fmt.Fprintln(&prelude, "}")
	}
	prelude.WriteString("example() { example$1 > ../stdout 2> ../stderr; }\n")
	parquet, err := os.ReadFile("../../data/parquet/testdata/duckdb.parquet")
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "events.parquet"), parquet, 0o644),
		os.Chown(dir, nobody, nobody)); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*harness.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-E", "-c", prelude.String()+script+"\n[ ! -e hacked ]")
	cmd.Dir, cmd.WaitDelay = dir, harness.Timeout
	cmd.Env = []string{"PATH=" + filepath.Dir(harness.Binary) + ":/usr/bin:/bin", "LANG=C.UTF-8", "CONDA=" + *conda, "SHARED=" + shared}
	cmd.Env = append(cmd.Env, on.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if on.ssh != nil {
		cmd.Env[0] = strings.Replace(cmd.Env[0], "=", "="+on.ssh.Bin+":", 1)
		on.ssh.Enter(cmd)
	}
	if on.slurm != nil {
		cmd.SysProcAttr.Credential = nil
		on.slurm.Enter(cmd, nobody)
	}
	out, err := cmd.CombinedOutput()
	stdout, _ := os.ReadFile(filepath.Join(dir, "stdout"))
	stderr, _ := os.ReadFile(filepath.Join(dir, "stderr"))
	if err != nil {
		t.Errorf("got %v, want success\n%s\n--- printed\n%s--- the last example printed\n%s%s", err, script, out, stdout, stderr)
	}
}
