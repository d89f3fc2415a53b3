package pipelines

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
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
	for line, code := range map[string]int{"run p.hcl -dry-run": 2, "input preview p.hcl": 2, "run p.hcl": 3} {
		if got := p.run("state", code, strings.Fields(line)...); !strings.Contains(got, `"/in/s2"`) {
			t.Errorf("%s: got %q, want an error about the link", line, got)
		}
	}
}

// TestLinksToDirectories: sample directories may be links to directories elsewhere, in a run, its preview and its checkout.
func TestLinksToDirectories(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("store/s1/x", "old\n")
	p.write("store/g", "ref\n")
	p.write("in/README", "")
	p.write("ref/README", "")
	if err := errors.Join(os.Symlink("../store/s1", p.dir+"/in/s1"), os.Symlink("../store/g", p.dir+"/ref/g")); err != nil {
		t.Fatal(err)
	}
	p.write("p.hcl", `job "a" {
 input "in" { source = "in" }
 input "ref" {
  source    = "ref"
  broadcast = true
 }
 split { glob = "*/" }
 shell = "echo $(cat in/${item.name}/x ref/g):$(printenv INHERITED || true)"
}`)
	for _, content := range []string{"old", "new"} {
		p.write("store/s1/x", content+"\n")
		if got := p.run("state", 0, "run", "p.hcl"); !strings.Contains(got, content+" ref:") {
			t.Errorf("got %q, want %q", got, content)
		}
	}
	if got := p.run("state", 0, "input", "preview", "p.hcl"); !strings.Contains(got, "1 partition,") {
		t.Errorf("got the preview %q, want one partition", got)
	}
	needs.Programs(t, "mount") // for run.sh
	p.run("state", 0, "partition", "checkout", "last/0", "debug")
	script := exec.CommandContext(t.Context(), "sh", p.dir+"/debug/run.sh")
	script.Env = append(os.Environ(), "INHERITED=yes")
	if got, err := script.CombinedOutput(); err != nil || !strings.Contains(string(got), "new ref:yes") {
		t.Errorf("got %q, %v from run.sh, want the linked files and the variable", got, err)
	}
}

// TestUnreadableLink: the error names the link, and what is wrong with it.
func TestUnreadableLink(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]string{"../gone": "dangling link", "c": "dangling link", "/dev/null": "link"} {
		p := newProject(t)
		p.write("in/a", "")
		if err := os.Symlink(target, p.dir+"/in/c"); err != nil {
			t.Fatal(err)
		}
		p.write("p.hcl", "job \"a\" {\n input \"in\" { source = \"in\" }\n shell = \"true\"\n}\n")
		if got := p.run("state", 3, "run", "p.hcl"); !strings.Contains(got, `in/c" is a `+want) {
			t.Errorf("got %q, want the link and %q", got, want)
		}
	}
}

// TestLinksInDirectoryItems: the split kept a link within an item as a link, but staging followed it, and so found a change.
func TestLinksInDirectoryItems(t *testing.T) {
	t.Parallel()
	models := map[string]string{"in/s1/v2/sub": "own", "in/shared": "shared", "store": "outside", "in/s1/v2/back": "back"}
	links := map[string]string{"own": "sub", "shared": "../../shared", "outside": "../../../store", "back": "../../../alias/s1/v2/back"}
	harness.EachUser(t, func(t *testing.T, user harness.User) {
		for _, split := range []string{`split { glob = "s1/" }`, `split { glob = "/" }`, `split { glob = "*/*/" }`, ""} {
			for want, target := range links {
				p := newProject(t)
				p.user = user
				for dir, text := range models {
					p.write(dir+"/model", text+"\n")
				}
				p.link("in/s1/v2/current", target)
				p.link("in/s1/v2/up", "..")
				p.link("alias", "in")
				p.write("p.hcl", "job \"a\" {\nretry { attempts = 1 }\ninput \"in\" { source = \"in\" }\n"+split+
					"\nshell = \"echo read $(cat in/s1/v2/current/model)\"\n}")
				if got, _ := p.command("state", "run", "p.hcl").CombinedOutput(); !strings.Contains(string(got), "read "+want) {
					t.Errorf("with %q: got %q, want %q", split, got, want)
				}
			}
		}
	})
}

// TestLinkToSecret: a folder from somebody else does not bring the user's key into a result. Data in a hidden directory is no secret.
func TestLinkToSecret(t *testing.T) {
	t.Parallel()
	for _, split := range []string{`split { glob = "**/*.txt" }`, ""} {
		for _, c := range []struct {
			link, target string
			code         int
		}{
			{"in/sub/a.txt", "../../../.cache/data/a.txt", 0},
			{"in/sub/a.txt", "../../../.ssh/a.txt", 3},
			{"in/sub/a.txt", "../../../keys/a.txt", 3},
			{"in/sub/keys", "../../../keys", 3},
		} {
			p := newProject(t)
			p.write("../.cache/data/a.txt", "public\n")
			p.write("../.ssh/a.txt", "private\n")
			p.write("../keys/a.txt", "-----BEGIN PRIVATE KEY-----\nprivate\n")
			p.write("in/sub/b.txt", "")
			p.link(c.link, c.target)
			p.write("p.hcl", "job \"a\" {\ninput \"in\" { source = \"in\" }\n"+split+"\nshell = \"find in/ -name a.txt -exec cat {} +\"\n}")
			got := p.run("state", c.code, "run", "p.hcl")
			if want := map[int]string{0: "public", 3: "/a.txt"}[c.code]; !strings.Contains(got, want) || strings.Contains(got, "private") {
				t.Errorf("%s with %q: got %q, want %q and no key", c.target, split, got, want)
			}
		}
	}
}
