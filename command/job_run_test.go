package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// TestCommandOrJobspec: a command after -- is a program, unless it is the name of a jobspec.
func TestCommandOrJobspec(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	writeFile(t, "three.hcl", countJobspec)
	writeFile(t, "three", countJobspec)
	script := writeFile(t, "script.sh", "#!/bin/sh\n")
	if err := os.Chmod(script, 0o755); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"-- three.hcl":         `command = "true"`,
		"-- three":             `command = "true"`,
		"-- ./script.sh":       `command = "./script.sh"`,
		"-- ls":                `command = "ls"`,
		"-- wc -l three.hcl":   `command = "wc"`,
		"-j 2 -- sort -u":      "constant = 2",
		"-count 3 -exec -- ls": "count = 3",
	} {
		out, code, err := execute(t, strings.Fields("job run -print "+args)...)
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: got exit code %d, %v and %s, want %s", args, code, err, out, want)
		}
	}
	if _, code, err := execute(t, "job", "run", "-print", "--", "missing.hcl"); code != exit.Usage ||
		!strings.Contains(err.Error(), "missing.hcl") {
		t.Errorf("missing jobspec: got exit code %d and %v, want a usage error", code, err)
	}
}

// A relative path worked in a jobspec, and for -wasm and -input, but not for -image.
func TestRelativeImageArchive(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	writeFile(t, "img.tar", "")
	got := runCLI(t.Context(), "job", "run", "-print", "-image", "docker-archive:img.tar", "--", "true")
	if got.code != 0 || !strings.Contains(got.out, dir+"/img.tar") {
		t.Errorf("got %+v, want a job with the archive's absolute path", got)
	}
}

const splitJobspec = `job "words" {
  input "texts" {
    source = "file:///srv/texts"
    mount  = "/texts"
  }
  split {
    glob       = "/*.txt"
    batch_size = 10
  }
  task "count" {
    driver = "exec"
    config {
      command = "wc"
    }
    env = {
      LANG = "C"
      MODE = "slow"
    }
  }
  output "counts" {
    path  = "/counts"
    merge = "concat"
  }
}
`

const countJobspec = `job "three" {
  count = 3
  task "t" {
    driver = "exec"
    config {
      command = "true"
    }
  }
}
`

// TestFlagsOverrideJobspec: each flag replaces the setting with the same name or mount, or adds one; none is ignored.
func TestFlagsOverrideJobspec(t *testing.T) {
	dir := t.TempDir()
	words := writeFile(t, filepath.Join(dir, "words.hcl"), splitJobspec)
	three := writeFile(t, filepath.Join(dir, "three.hcl"), countJobspec)
	for _, c := range []struct {
		file, flags      string
		code             int
		want, wantAbsent []string // part of the job, or of the error
	}{
		{words, "-input /data:/texts", 0, []string{`source = "file:///data"`, `input "texts"`}, []string{"/srv/texts"}},
		{words, "-input /data:/texts/", 0, []string{`source = "file:///data"`}, []string{"/srv/texts"}},
		{words, "-memory 2GiB -j 3 -task-timeout 90s -retries 0", 0,
			[]string{`memory = "2GiB"`, `constant = 3`, `timeout = "1m30s"`, `attempts = 1`}, nil},
		{words, "-j 0", 2, []string{"-j 0: must be at least 1"}, nil},
		{words, "-memory much", 2, []string{`-memory "much": write a size`}, nil},
		{words, "-retries 100", 2, []string{"attempts"}, nil},
		{words, "-input /more:/more", 0, []string{`source = "file:///srv/texts"`, `source = "file:///more"`, `input "input"`}, nil},
		{words, "-env MODE=fast -env NEW=${x}", 0, []string{`MODE = "fast"`, `LANG = "C"`, `NEW  = "$${x}"`}, []string{"slow"}},
		{words, "-output counts:/sums", 0, []string{`path  = "/sums"`, `merge = "concat"`}, []string{`"/counts"`}},
		{words, "-output more:/more", 0, []string{`path  = "/counts"`, `output "more"`}, nil},
		{words, "-batch-size 5", 0, []string{"batch_size = 5", `glob       = "/*.txt"`}, nil},
		{words, "-glob /*.md -base-path /texts/a", 0, []string{`"/*.md"`, `"/texts/a"`, "batch_size = 10"}, []string{"*.txt"}},
		{words, "-name other", 0, []string{`job "other"`}, nil},
		{words, "-count 3", 2, []string{"-count", "split"}, nil},
		{words, "-batch-size 0", 2, []string{"-batch-size 0"}, nil},
		{words, "-env MODE", 2, []string{"NAME=VALUE"}, nil},
		{words, "-output counts", 2, []string{"NAME:PATH"}, nil},
		{words, "-output more:/texts", 2, []string{"/texts"}, nil},
		{three, "-count 5", 0, []string{"count = 5"}, nil},
		{three, "-count 0", 2, []string{"-count 0"}, nil},
		{three, "-glob /*", 2, []string{"-glob", "count = 3"}, nil},
		{three, "-batch-size 5", 2, []string{"add -glob"}, nil},
	} {
		out, code, err := execute(t, append([]string{"job", "run", "-print", c.file}, strings.Fields(c.flags)...)...)
		text := out
		if err != nil {
			text = err.Error()
		}
		if code != c.code {
			t.Errorf("%s: got exit code %d, want %d: %s", c.flags, code, c.code, text)
		}
		for _, s := range c.want {
			if !strings.Contains(text, s) {
				t.Errorf("%s: got\n%s\nwant %s", c.flags, text, s)
			}
		}
		for _, s := range c.wantAbsent {
			if strings.Contains(text, s) {
				t.Errorf("%s: got\n%s\nwant no %s", c.flags, text, s)
			}
		}
	}
}

// TestResultDirIsCheckedFirst: an unwritable -o ends the command before it contacts an agent.
func TestResultDirIsCheckedFirst(t *testing.T) {
	t.Setenv("SHEAF_ADDR", "http://127.0.0.1:1")
	job := writeFile(t, filepath.Join(t.TempDir(), "job.hcl"), countJobspec)
	for _, dir := range []string{job, filepath.Join(job, "below"), filepath.Join(job, "far", "below")} {
		if _, code, err := execute(t, "job", "run", "-o", dir, job); code != exit.Usage ||
			!strings.Contains(err.Error(), job+" is not a folder") {
			t.Errorf("-o %s: got exit code %d and %v, want a usage error", dir, code, err)
		}
	}
}

func TestResultDirExpandsHome(t *testing.T) {
	home := treetest.Write(t, map[string]string{"file": ""})
	t.Setenv("HOME", home)
	if got := runCLI(t.Context(), "job", "run", "-local", "-o=~/file", "--", "true"); !strings.Contains(got.err, home+"/file") {
		t.Errorf("got %+v, want an error about %s/file", got, home)
	}
}

// TestModuleGetsNoSecret: a module got every file that its arguments or variables happened to name. The check never ended for
// an absolute path.
func TestModuleGetsNoSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"count.py", ".env", "notes.txt"} {
		writeFile(t, name, "x")
	}
	writeFile(t, "job.hcl", `job "j" {
  task "main" {
    driver = "wasm"
    env    = { NOTES = "notes.txt" }
    config {
      module = "https://modules.test/m.wasm"
      args   = ["count.py", "--exclude", ".env", "/out", "../.."]
    }
  }
}`)
	got := runCLI(t.Context(), "job", "run", "-print", "job.hcl")
	if !strings.Contains(got.out, `file "count.py"`) || strings.Count(got.out, `file "`) != 1 {
		t.Errorf("got %+v, want a job whose only file is count.py", got)
	}
}
