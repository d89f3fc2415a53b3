package pipelines

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestSamplesExample types the commands of examples/samples, with the real programs, and compares the result with that of its Snakefile.
func TestSamplesExample(t *testing.T) {
	t.Parallel()
	p, channels := newProject(t), harness.TempDir(t)
	example := os.DirFS("../../examples/samples")
	err := fs.WalkDir(example, ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			p.write(name, harness.ReadFile(t, "../../examples/samples", name))
		}
		return err
	})
	micromamba, lookErr := exec.LookPath("micromamba")
	if err := errors.Join(err, lookErr, os.CopyFS(channels, os.DirFS("../../bin/tools/conda"))); err != nil {
		t.Fatalf("%v; `make system-tools` installs what this test needs", err)
	}
	p.write("bin/micromamba", "#!")
	harness.WriteFile(t, filepath.Join(p.dir, "bin/micromamba"), harness.ReadFile(t, micromamba))
	p.write(home+".condarc", "channel_alias: file://"+channels+"\n")

	readme := strings.Split(harness.ReadFile(t, p.dir, "README.md"), "```")
	commands, want := strings.TrimPrefix(readme[1], "sh\n"), strings.TrimPrefix(readme[3], "text\n…\n")
	released := strings.ReplaceAll(commands, "job run -on local -resume", "run") // as in the manual of 0.10.0
	for _, script := range []string{released + "rm -r result", commands} {
		if got := p.script(script); got != want {
			t.Errorf("%s: got %q, want the README's %q", script, got, want)
		}
	}
	p.write("reduce.hcl", `job "sum" {
  conda = "env.yml"
  shell = "seq 3 > o/n"
  output "o" {}
  reduce "total" { shell = "datamash sum 1 < o/n" }
}`)
	if got := p.script("agent run reduce.hcl -o reduced"); got != "6\n" {
		t.Errorf("got %q, want the sum from a reduce in the job's environment", got)
	}
	p.script(`micromamba create -y -q -p "$TMPDIR/env" -f env.yml
		PATH=$PATH:$TMPDIR/env/bin snakemake -q --cores 2 --scheduler greedy
		diff -r report result/summary/report
		diff -r counts result/count/counts
		for bam in bam/*; do samtools view "$bam" > want; samtools view "result/align/$bam" > got; test -s got; cmp want got; done`)
}
