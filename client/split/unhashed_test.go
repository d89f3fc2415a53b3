package split

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/shellscript/shelltest"
	"github.com/sheaf-run/agent/sheaf"
)

// editEffect reports whether an edit of a file in the home directory changes the fingerprint of a command, and whether that has warnings.
func editEffect(t *testing.T, files map[string]string, edited string, line ...string) (noticed, warned bool) {
	t.Helper()
	home := t.TempDir()
	put := func(name, text string) {
		if err := os.WriteFile(home+"/"+name, []byte(strings.ReplaceAll(text, "DIR", home)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		put(name, text)
	}
	if err := os.Symlink("ref", home+"/link"); err != nil {
		t.Fatal(err)
	}
	var args []any
	for _, arg := range line[1:] {
		args = append(args, strings.ReplaceAll(arg, "DIR", home))
	}
	job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": line[0], "args": args}}}
	fingerprint := func() ([32]byte, bool) {
		f, warnings, err := Fingerprinter(t.Context(), job, source.Config{TaskEnv: []string{"HOME=" + home}})
		if err != nil {
			t.Fatal(err)
		}
		return f.Programs, strings.Contains(strings.Join(warnings, "\n"), home)
	}
	before, warned := fingerprint()
	put(edited, "2")
	after, _ := fingerprint()
	return before != after, warned
}

// TestReadFilesAreComparedOrNamed: only a real redirection keeps a file out of both the fingerprint and the warnings.
func TestReadFilesAreComparedOrNamed(t *testing.T) {
	more := []string{`grep '>' @@*`, `grep -r '>' DIR`, `cd DIR; grep '>' ref`, `grep '>' @@ ${row.f}`}
	for _, form := range slices.Concat(shelltest.Reads, shelltest.Writes, more) {
		for _, name := range []string{"DIR/ref", "~/ref"} {
			text := strings.ReplaceAll(form, "@@", name)
			for _, line := range [][]string{{"bash", "-c", text}, {"bash", "DIR/s.sh"}} {
				if line[1] != "-c" && slices.Contains(more[1:], form) {
					continue
				}
				noticed, warned := editEffect(t, map[string]string{"ref": "1", "s.sh": text}, "ref", line...)
				if (noticed || warned) == slices.Contains(shelltest.Writes, form) {
					t.Errorf("%s %q: got noticed %t, warned %t", line[1], text, noticed, warned)
				}
			}
		}
	}
	for _, line := range [][]string{{"grep", ">", "DIR/ref"}, {"perl", "-e", `f => "DIR/ref"`}, {"perl", "DIR/s.pl"}} {
		if noticed, warned := editEffect(t, map[string]string{"ref": "1", "s.pl": `f => "DIR/ref"`}, "ref", line...); !noticed && !warned {
			t.Errorf("%q: the edit was missed", line)
		}
	}
	noticed, warned := editEffect(t, map[string]string{"ref": "1"}, "ref", "sh", "-c", "echo ${row.f} $${x} >DIR/ref")
	if noticed || warned {
		t.Errorf("a target after references: got noticed %t, warned %t", noticed, warned)
	}
}

func TestJournalsAreCompared(t *testing.T) {
	for _, suffix := range sheaf.JournalSuffixes {
		for _, name := range []string{"DIR/ref", "DIR/link"} {
			if got, _ := editEffect(t, map[string]string{"ref": "1"}, "ref"+suffix, "sqlite3", name); got != (suffix != "-shm") {
				t.Errorf("%s, %s: got noticed %t", name, suffix, got)
			}
		}
	}
}

func TestRecipesAreSearched(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"Makefile": "all:\n\t@tool\n", "a.mk": "all:\n\t-tool\n", "justfile": "all:\n  @tool\n"} {
		job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "sh"},
			Files: []sheaf.JobFile{{Path: name, Data: []byte(text)}}}}
		prints := map[[32]byte]bool{}
		for _, version := range []string{"1", "2"} {
			if err := os.WriteFile(dir+"/tool", []byte("#!/bin/sh\necho "+version), 0o755); err != nil {
				t.Fatal(err)
			}
			f, _, err := Fingerprinter(t.Context(), job, source.Config{TaskEnv: []string{"PATH=" + dir}})
			if err != nil {
				t.Fatal(err)
			}
			prints[f.Programs] = true
		}
		if len(prints) != 2 {
			t.Errorf("%s: the edit was missed", name)
		}
	}
}
