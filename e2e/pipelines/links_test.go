package pipelines

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestLinksOutOfAnInput: the error has a command that makes a source which works.
func TestLinksOutOfAnInput(t *testing.T) {
	t.Parallel()
	const jobspec = "job \"a\" {\n input \"in\" { source = \"SOURCE\" }\n split { glob = \"*.fq\" }\n shell = \"cat ${item.path}\"\n}\n"
	p := newProject(t)
	p.write("store/a.fq", "ACGT\n")
	p.write("my reads/README", "")
	if err := os.Symlink("../store/a.fq", filepath.Join(p.dir, "my reads/a.fq")); err != nil {
		t.Fatal(err)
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
