package stored_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const content = "0123456789"

// node has one output with one file.
type node struct {
	stored.Files
	path    string
	reports int
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newNode(t *testing.T) *node {
	st, err := store.Open(t.TempDir(), store.Options{})
	must(t, err)
	t.Cleanup(func() { st.Close() })
	run, err := st.Run("r")
	must(t, err)
	dirs, err := run.OutputDirs(store.Key{Attempt: 1}, []string{"out"})
	must(t, err)
	n := &node{path: filepath.Join(dirs[0].Host, "f")}
	n.Run, n.Report = st.Run, func(sheaf.RunID, int, uint32, string) { n.reports++ }
	file := sheaf.File{Output: "out", Path: "f", Size: int64(len(content)), SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(content)))}
	manifest := output.Manifest{Files: []sheaf.File{file}}.Encode()
	record := store.Record{Attempt: 1, Outcome: sheaf.OutcomeSucceeded, Started: time.UnixMilli(1), Manifest: manifest,
		Digest: output.Digest(manifest)}
	must(t, os.WriteFile(n.path, []byte(content), 0o600), run.Append(record, nil), st.Sync())
	return n
}

func (n *node) read(req *wire.ReadFileRequest) (string, error) {
	req.Run, req.Attempt, req.Output = "r", 1, "out"
	if req.Path == nil {
		req.Path = []byte("f")
	}
	f, err := n.Open(req)
	if err != nil {
		return "", err
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	return string(data), err
}

func TestDamageIsReported(t *testing.T) {
	overwrite := func(text string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(text), 0o600) }
	}
	for fault, apply := range map[string]func(path string) error{
		"flipped": overwrite("X123456789"), "cut": overwrite("01234"), "longer": overwrite(content + "0"), "gone": os.Remove,
	} {
		for want, req := range map[string]*wire.ReadFileRequest{
			content: {}, "3456789": {Offset: 3}, "34": {Offset: 3, Length: 2, Verify: true}, "89": {Suffix: 2, Verify: true},
		} {
			t.Run(fault+"/"+want, func(t *testing.T) {
				n := newNode(t)
				must(t, apply(n.path))
				if got, err := n.read(req); !errors.Is(err, stored.ErrDamaged) || got != "" || n.reports == 0 {
					t.Errorf("got %q, %v and %d reports, want only a reported damage", got, err, n.reports)
				}
				must(t, overwrite(content)(n.path+".new"), os.Rename(n.path+".new", n.path))
				n.reports = 0
				if got, err := n.read(req); err != nil || got != want || n.reports > 0 {
					t.Errorf("once it is replaced: got %q, %v and %d reports, want %q", got, err, n.reports, want)
				}
			})
		}
	}
}

// TestKnownDamageFailsEarly: a reader that has got no byte can go on with the other holder.
func TestKnownDamageFailsEarly(t *testing.T) {
	n := newNode(t)
	must(t, os.WriteFile(n.path, []byte("012345678X"), 0o600))
	_, whole := n.read(&wire.ReadFileRequest{})
	if got, part := n.read(&wire.ReadFileRequest{Length: 2}); !errors.Is(whole, stored.ErrDamaged) || !errors.Is(part, stored.ErrDamaged) {
		t.Errorf("got %v for the file, and %q, %v for a range, want damage for both", whole, got, part)
	}
}

func TestUnknownFileIsNoDamage(t *testing.T) {
	n := newNode(t)
	_, err := n.read(&wire.ReadFileRequest{Path: []byte("other")})
	if sheaf.ClassOf(err) != sheaf.NotFound || errors.Is(err, stored.ErrDamaged) || n.reports > 0 {
		t.Errorf("got %v and %d reports, want only not found", err, n.reports)
	}
}
