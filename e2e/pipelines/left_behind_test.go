package pipelines

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/jobspec"
)

// optionalSettings reads a file whose name it computes, and succeeds without it. It also creates a directory that the user has too.
const optionalSettings = `job "a" { shell = "e=ini; mkdir -p lo$(echo gs); cat e$(echo u).$e 2> /dev/null || echo default" }`

// TestMissedFileFailsTheCommand: a job succeeded with its defaults on a permanent cluster, and if the file was too large to be added.
func TestMissedFileFailsTheCommand(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.env = harness.StartDev(t, "-open").Env()
	p.write("p.hcl", optionalSettings)
	p.write("logs/old", "")
	p.run("state", 0, "job", "run", "p.hcl")
	p.write("eu.ini", "mine")
	if got, want := p.run("state", 3, "job", "run", "p.hcl"), `add file "eu.ini" {} to its task`; !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %q", got, want)
	}
	p.write("eu.ini", strings.Repeat("x", jobspec.MaxFileBytes+1))
	if got, want := p.run("state", 3, "run", "p.hcl"), `make "eu.ini" an input`; !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %q", got, want)
	}
}

// TestDatabaseWithoutItsJournal: tasks counted only the rows in the main file.
func TestDatabaseWithoutItsJournal(t *testing.T) {
	t.Parallel()
	const sheet = `split {\n rows = "t.csv"\n }`
	for name, c := range map[string]struct {
		input, split, on string
		isRejected       bool
	}{
		"glob":          {`source = "in"`, `split { glob = "*.db" }`, "local", true},
		"upload":        {`source = "in"`, `split { glob = "*.db" }`, "ssh:local", true},
		"named files":   {`source = "in"\n files = ["${row.f}"]`, sheet, "local", true},
		"one file":      {`source = "in/a.db"`, "", "local", true},
		"all files":     {`source = "in"`, `split { glob = "*" }`, "local", false},
		"no data":       {`source = "in"`, `split { glob = "*.closed" }`, "local", false},
		"just the name": {`source = "in"`, `split { glob = "trip" }`, "ssh:local", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t)
			const header = "SQLite format 3\x00"
			for name, content := range map[string]string{"in/a.db": header, "in/a.db-wal": "rows", "in/b.closed": header,
				"in/b.closed-journal": "\x00\x00\x00\x00old", "in/b.closed-shm": "index", "in/trip": "to Rome", "in/trip-journal": "day 1",
				"t.csv": "f\na.db\n"} {
				p.write(name, content)
			}
			p.write("p.hcl", strings.ReplaceAll(`job "a" {\n input "in" {\n`+c.input+`\n}\n`+c.split+`\n shell = "true"\n}`, `\n`, "\n"))
			out, err := p.command("state", "run", "-on", c.on, "p.hcl").CombinedOutput()
			if (err != nil) != c.isRejected || strings.Contains(string(out), "a.db-wal") != c.isRejected {
				t.Errorf("got %v and\n%s\nwant it rejected for the journal: %t", err, out, c.isRejected)
			}
		})
	}
}
