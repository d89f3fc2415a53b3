package parallel

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestMain(m *testing.M) { harness.Suite{Tools: []string{"parallel"}}.Main(m) }

// TestCommands: both commands of each row have the same results.
func TestCommands(t *testing.T) {
	rows := readRows(t, "../../docs/other-tools.md")
	if len(rows) < 20 {
		t.Fatalf("got %d rows with two commands, want at least 20", len(rows))
	}
	for _, r := range rows {
		t.Run(r.purpose, func(t *testing.T) {
			t.Parallel()
			theirs, ours := run(t, r.theirs), run(t, r.ours)
			if theirs.failed != ours.failed {
				t.Errorf("only one of the commands failed")
			}
			if !ordered(r.theirs) {
				slices.Sort(theirs.printed)
				slices.Sort(ours.printed)
			}
			if !slices.Equal(theirs.printed, ours.printed) || !slices.Equal(theirs.files, ours.files) {
				t.Errorf("the results differ")
			}
			if len(theirs.printed)+len(theirs.files) == 0 {
				t.Errorf("there are no results")
			}
			if t.Failed() {
				t.Logf("%s\n%s\n\n%s\n%s", r.theirs, theirs, r.ours, ours)
			}
		})
	}
}

// ordered reports whether a command of another tool prints in the order of its inputs.
func ordered(command string) bool { return strings.Contains(command, "parallel -k") }

// result has the output and files of a command, and whether it failed.
type result struct {
	failed  bool
	printed []string // lines
	files   []string // name and content, sorted
	errors  string
}

func (r result) String() string {
	return fmt.Sprintf("  failed: %v\n  printed: %.2000q\n  files: %.2000q\n  %s",
		r.failed, strings.Join(r.printed, ""), strings.Join(r.files, ""), strings.ReplaceAll(r.errors, "\n", "\n  "))
}

// logFile are files with what tasks printed: of sbatch and of hq.
var logFile = regexp.MustCompile(`^(slurm-.*\.out|job-1/.*\.stdout)$`)

// run runs a command in a copy of testdata/folder.
func run(t *testing.T, command string) result {
	t.Helper()
	dir, tried := t.TempDir(), filepath.Join(t.TempDir(), "tried")
	if err := os.CopyFS(dir, os.DirFS("testdata/folder")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "flaky"), fmt.Appendf(nil, "#!/bin/sh\nmkdir %s-$1 2> /dev/null && exit 1\necho $1 works\n",
		tried), 0o755); err != nil {
		t.Fatal(err)
	}
	return runIn(t, dir, command)
}

// runIn runs a command in a directory.
func runIn(t *testing.T, dir, command string) result {
	t.Helper()
	before := readTree(t, dir)
	fakeBin, err := filepath.Abs("testdata/bin")
	if err != nil {
		t.Fatal(err)
	}
	var out, errs bytes.Buffer
	command = strings.ReplaceAll(command, " convert ", " ./convert ") // the stand-in, also where ImageMagick is installed
	c := exec.CommandContext(t.Context(), "bash", "-c", command)
	c.Dir, c.Stdout, c.Stderr = dir, &out, &errs
	// All commands share a home directory, where GNU parallel caches facts about the machine.
	c.Env = append(os.Environ(), "HOME="+harness.Dir, "XDG_STATE_HOME="+t.TempDir(), "LC_ALL=C",
		"PATH="+filepath.Dir(harness.Binary)+":"+fakeBin+":"+os.Getenv("PATH"))
	err = c.Run()
	if exitErr := new(exec.ExitError); err != nil && !errors.As(err, &exitErr) {
		t.Fatal(err)
	}
	r := result{failed: err != nil, printed: lines(out.String()), errors: errs.String()}
	for name, content := range readTree(t, dir) {
		if old, ok := before[name]; ok && old == content {
			continue
		}
		if logFile.MatchString(name) {
			r.printed = append(r.printed, lines(content)...)
		} else {
			r.files = append(r.files, name+": "+content)
		}
	}
	for name := range before {
		if _, err := os.Lstat(filepath.Join(dir, name)); err != nil {
			r.files = append(r.files, name+" was removed")
		}
	}
	slices.Sort(r.files)
	return r
}

func lines(content string) []string { return slices.Collect(strings.Lines(content)) }

// readTree returns the content of all files below dir. Those with gzip are unpacked.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if err == nil && strings.HasSuffix(path, ".gz") {
			b, err = gunzip(b)
		}
		name, _ := filepath.Rel(dir, path)
		files[name] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func gunzip(b []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}
