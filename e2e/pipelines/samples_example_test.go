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
	commands, want := p.copyExample("samples")
	micromamba, lookErr := exec.LookPath("micromamba")
	if err := errors.Join(lookErr, os.CopyFS(channels, os.DirFS("../../bin/tools/conda"))); err != nil {
		t.Fatalf("%v; `make system-tools` installs what this test needs", err)
	}
	p.write("bin/micromamba", "#!")
	harness.WriteFile(t, filepath.Join(p.dir, "bin/micromamba"), harness.ReadFile(t, micromamba))
	p.write(home+".condarc", "channel_alias: file://"+channels+"\n")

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

// copyExample makes the project a copy of an example. It returns the commands of its README, and the end of their output.
func (p *project) copyExample(name string) (commands, output string) {
	dir := filepath.Join("../../examples", name)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			p.write(name, harness.ReadFile(p.t, dir, name))
		}
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}
	readme := strings.Split(harness.ReadFile(p.t, p.dir, "README.md"), "```")
	return strings.TrimPrefix(readme[1], "sh\n"), strings.TrimPrefix(readme[3], "text\n…\n")
}
