package pipelines

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestLinksToFiles: an input may consist of links to files elsewhere, whether it is split or not.
func TestLinksToFiles(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("store/a", "old\n")
	p.write("in/README", "")
	if err := os.Symlink("../store/a", filepath.Join(p.dir, "in/a.fq")); err != nil {
		t.Fatal(err)
	}
	p.write("p.hcl", `job "split" {
 input "in" { source = "in" }
 split { glob = "*.fq" }
 shell = "sed s/^/split:/ ${item.path}"
}
job "whole" {
 input "in" { source = "in" }
 shell = "sed s/^/whole:/ in/a.fq"
}`)
	for _, content := range []string{"old", "new"} {
		p.write("store/a", content+"\n")
		if got := p.run("state", 0, "run", "p.hcl"); !strings.Contains(got, "split:"+content) || !strings.Contains(got, "whole:"+content) {
			t.Errorf("got %q, want %q from both jobs", got, content)
		}
	}
}

// TestSkippedLinkIsNamed: a sample whose directory is gone must not vanish from a run or its plan without a word.
func TestSkippedLinkIsNamed(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("in/s1/x", "1\n")
	if err := os.Symlink("../unmounted/s2", filepath.Join(p.dir, "in/s2")); err != nil {
		t.Fatal(err)
	}
	p.write("p.hcl", "job \"a\" {\n input \"in\" { source = \"in\" }\n split { glob = \"*/\" }\n shell = \"true\"\n}\n")
	for _, args := range [][]string{{"run", "p.hcl", "-dry-run"}, {"input", "preview", "p.hcl"}, {"job", "plan", "-diff", "p.hcl"},
		{"run", "p.hcl"}} {
		if got := p.run("state", 0, args...); !strings.Contains(got, `"/in/s2"`) {
			t.Errorf("%q: got %q, want a warning about the link", args, got)
		}
	}
}

// TestLinksOutOfAnInput: the error for a link to a directory has a command that makes a source which works.
func TestLinksOutOfAnInput(t *testing.T) {
	t.Parallel()
	const jobspec = "job \"a\" {\n input \"in\" { source = \"SOURCE\" }\n split { glob = \"s*\" }\n shell = \"cat ${item.path}/*\"\n}\n"
	p := newProject(t)
	p.write("store/a.fq", "ACGT\n")
	p.write("my reads/README", "")
	if err := os.Symlink("../store", filepath.Join(p.dir, "my reads/s1")); err != nil {
		t.Fatal(err)
	}
	p.write("p.hcl", strings.NewReplacer("SOURCE", "my reads", "s*", "*/*.fq").Replace(jobspec))
	if got := p.run("state", 3, "run", "p.hcl"); !strings.Contains(got, "cp -RLp") {
		t.Errorf("got %q for a glob through the link, want the same remedy", got)
	}
	p.write("p.hcl", strings.Replace(jobspec, "SOURCE", "my reads", 1))
	message := p.run("state", 3, "run", "p.hcl")
	remedy := regexp.MustCompile(`cp -\w+ '.*'`).FindString(message)
	if remedy == "" {
		t.Fatalf("got %q, want a command that copies the input", message)
	}
	p.run("state", 0, "run", "--", remedy)
	p.write("p.hcl", strings.Replace(jobspec, "SOURCE", "my reads.copy", 1))
	if got := p.run("state", 0, "run", "p.hcl"); !strings.Contains(got, "ACGT") {
		t.Errorf("got %q, want the content of the link's target", got)
	}
}
