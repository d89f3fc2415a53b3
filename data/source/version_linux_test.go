package source

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
)

// versionedDir is an input with one file, and a table.
type versionedDir struct {
	t                *testing.T
	dir, file, table string
	size             int
	isShared         bool
}

func newVersionedDir(t *testing.T, size int) *versionedDir {
	d := &versionedDir{t: t, dir: t.TempDir(), table: filepath.Join(t.TempDir(), "table"), size: size}
	d.file = filepath.Join(d.dir, "a")
	d.write(1)
	return d
}

func (d *versionedDir) must(errs ...error) {
	d.t.Helper()
	if err := errors.Join(errs...); err != nil {
		d.t.Fatal(err)
	}
}

// write keeps the size and the modification time.
func (d *versionedDir) write(value byte) {
	content := make([]byte, d.size)
	content[d.size/3] = value
	d.must(os.WriteFile(d.file, content, 0o644), os.Chtimes(d.file, time.Time{}, time.Unix(1, 0)))
}

// open returns the source of a new process.
func (d *versionedDir) open() *fileSource {
	time.Sleep(netfs.FineTick + time.Millisecond) // until the file can settle
	s, err := openFile(d.dir, Config{Files: []Root{{Path: d.dir, Shared: d.isShared}}, Versions: &VersionTable{Path: d.table},
		Stamping: Stamping{NoOldStamps: true}})
	d.must(err)
	d.t.Cleanup(func() { _ = s.Close() })
	return s.(*fileSource)
}

func (d *versionedDir) list(s *fileSource) (version uint64, wasOpened bool) {
	d.must(s.List(d.t.Context(), Scope{Stamp: func(string) bool { wasOpened = true; return true }}, func(entries []sheaf.Entry) error {
		version = entries[0].Version
		return nil
	}))
	return version, wasOpened
}

func (d *versionedDir) version() uint64 {
	version, _ := d.list(d.open())
	return version
}

func (d *versionedDir) link() error { return os.Link(d.file, filepath.Join(d.t.TempDir(), "staged")) }

func TestVersions(t *testing.T) {
	const small, large = 3, MaxAwaitedBytes + 1
	edit := func(d *versionedDir) error { d.write(2); return nil }
	touch := func(d *versionedDir) error { return os.Chtimes(d.file, time.Time{}, time.Now()) }
	for name, c := range map[string]struct {
		size      int
		isRead    bool
		change    func(*versionedDir) error
		isChanged bool
	}{
		"edit":              {small, false, edit, true},
		"touch":             {small, false, touch, false},
		"chmod 600":         {small, false, func(d *versionedDir) error { return os.Chmod(d.file, 0o600) }, false},
		"chmod +x":          {small, false, func(d *versionedDir) error { return os.Chmod(d.file, 0o755) }, true},
		"cut table":         {small, false, func(d *versionedDir) error { return os.Truncate(d.table, versionBytes-1) }, false},
		"unread, cut table": {large, false, func(d *versionedDir) error { return os.Truncate(d.table, 1) }, false},
		"unread, edit":      {large, false, edit, true},
		"unread, link":      {large, false, (*versionedDir).link, true},
		"read, edit":        {large, true, edit, true},
		"read, touch":       {large, true, touch, false},
		"read, link":        {large, true, (*versionedDir).link, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newVersionedDir(t, c.size)
			s := d.open()
			before, _ := d.list(s)
			if c.isRead && (!s.MindsLink("a") || !s.PrepareLink(t.Context(), "a")) {
				t.Fatal("got no digest for a link, want one")
			}
			d.must(c.change(d))
			after := d.version()
			if after != before != c.isChanged || after == 0 {
				t.Errorf("got the versions %x and %x, want a change: %v", before, after, c.isChanged)
			}
			if again, wasOpened := d.list(d.open()); again != after || wasOpened && (c.isRead || c.size == small) {
				t.Errorf("unchanged: got %x, opened: %v; want %x from the table", again, wasOpened, after)
			}
		})
	}
}

// TestSharedRoot: the other nodes lack this one's digests, so they would take a link for an edit.
func TestSharedRoot(t *testing.T) {
	d := newVersionedDir(t, MaxAwaitedBytes+1)
	d.isShared = true
	s := d.open()
	before, _ := d.list(s)
	if _, left := s.config.Versions.large.Counts(); left > 0 || !s.MindsLink("a") || s.PrepareLink(t.Context(), "a") {
		t.Error("got a large file queued or linked, want neither")
	}
	d.table += "-of-another-node"
	if after := d.version(); after != before {
		t.Errorf("got %x on another node, want %x", after, before)
	}
}

func TestLargeFilesAreReadBesideTasks(t *testing.T) {
	d := newVersionedDir(t, MaxAwaitedBytes+1)
	s := d.open()
	before, _ := d.list(s)
	s.config.Versions.NoteTasks(true)
	s.config.Versions.large.Stop(t.Context())
	d.must(os.Chtimes(d.file, time.Time{}, time.Now()))
	if after := d.version(); after != before {
		t.Errorf("got %x after touch, want %x", after, before)
	}
}
