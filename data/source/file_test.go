package source

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/sheaf"
)

var allowAll = Config{Files: []Root{{Path: "/"}}}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(content), 0o644))
}

// withBothRoots runs a test with the kernel's path checks and with those of os.Root.
func withBothRoots(t *testing.T, dir string, test func(*testing.T, Source)) {
	for _, portable := range []bool{false, true} {
		name := "kernel"
		if portable {
			name = "portable"
		}
		t.Run(name, func(t *testing.T) {
			s, err := Open(dir, allowAll)
			must(t, err)
			defer s.Close()
			if portable {
				usePortable(t, s)
			} else if _, isPortable := s.(*fileSource).dir.(portableRoot); isPortable {
				t.Fatal("got the portable root, want the kernel's: this test needs openat2")
			}
			test(t, s)
		})
	}
}

func usePortable(t *testing.T, s Source) {
	f := s.(*fileSource)
	must(t, f.dir.Close())
	var err error
	f.dir, err = openPortableRoot(f.realPath)
	must(t, err)
}

func listKinds(t *testing.T, s Source) map[string]sheaf.EntryKind {
	t.Helper()
	all := map[string]sheaf.EntryKind{}
	must(t, s.List(t.Context(), Scope{}, func(batch []sheaf.Entry) error {
		for _, e := range batch {
			all[e.Path] = e.Kind
		}
		return nil
	}))
	return all
}

func TestLinks(t *testing.T) {
	top := t.TempDir()
	dir := filepath.Join(top, "source")
	writeFile(t, filepath.Join(dir, "d/file"), "content")
	writeFile(t, filepath.Join(top, "secret"), "secret")
	writeFile(t, filepath.Join(top, "other/file"), "other")
	for name, target := range map[string]string{
		"inside":         "d/file",
		"through":        "inside",
		"d/up":           "../d/file",
		"absolute":       filepath.Join(dir, "d/file"),
		"around":         "../source/d/file",
		"dirlink":        "d",
		"absdir":         filepath.Join(dir, "d"),
		"self":           ".",
		"parent":         "..",
		"escape":         "../secret",
		"absolute-out":   filepath.Join(top, "secret"),
		"passwd":         "/etc/passwd",
		"out-by-dir":     "../other/file",
		"out-and-round":  "../other/../source/d/file",
		"out-to-nothing": "../nothing",
		"dangling":       "nothing",
		"loop":           "loop",
		"loop1":          "loop2",
		"loop2":          "loop1",
		"below-file":     "d/file/x",
		"proc":           "/proc/self/root/etc/passwd",
	} {
		must(t, os.Symlink(target, filepath.Join(dir, name)))
	}
	want := map[string]sheaf.EntryKind{
		"d": sheaf.EntryDir, "d/file": sheaf.EntryFile,
		"inside": sheaf.EntryFile, "through": sheaf.EntryFile, "d/up": sheaf.EntryFile, "absolute": sheaf.EntryFile,
		"around":  sheaf.EntryFile,
		"dirlink": sheaf.EntryDirLink, "absdir": sheaf.EntryDirLink, "self": sheaf.EntryDirLink,
		"parent": sheaf.EntryEscape, "escape": sheaf.EntryEscape, "absolute-out": sheaf.EntryEscape, "passwd": sheaf.EntryEscape,
		"out-by-dir": sheaf.EntryEscape, "out-to-nothing": sheaf.EntryEscape, "proc": sheaf.EntryEscape,
		"out-and-round": sheaf.EntryEscape,
		"dangling":      sheaf.EntryDangling, "loop": sheaf.EntryDangling, "loop1": sheaf.EntryDangling, "loop2": sheaf.EntryDangling,
		"below-file": sheaf.EntryDangling,
	}
	withBothRoots(t, dir, func(t *testing.T, s Source) {
		got := listKinds(t, s)
		for path, kind := range want {
			if got[path] != kind {
				t.Errorf("%s is listed as %s, want %s", path, got[path], kind)
			}
			f, err := s.Open(t.Context(), path, "")
			if kind != sheaf.EntryFile {
				if err == nil {
					f.Close()
					t.Errorf("open %s: got no error, want one", path)
				}
				continue
			}
			must(t, err)
			b, err := io.ReadAll(f)
			if f.Close(); err != nil || string(b) != "content" {
				t.Errorf("%s: got %q, %v, want content", path, b, err)
			}
			if host, ok := s.Local(path); !ok || host != filepath.Join(s.(*fileSource).realPath, "d/file") {
				t.Errorf("%s: got the local path %q, want that of d/file", path, host)
			}
		}
		if len(got) != len(want) {
			t.Errorf("%d entries, want %d", len(got), len(want))
		}
		if host, ok := s.Local(""); !ok || host != s.(*fileSource).realPath {
			t.Errorf("root: got the local path %q, %v, want the source's directory", host, ok)
		}
		link, err := s.Stat(t.Context(), "through")
		must(t, err)
		file, err := s.Stat(t.Context(), "d/file")
		must(t, err)
		if link.Identity() != file.Identity() {
			t.Errorf("link: got the identity %s, want that of its target, %s", link.Identity(), file.Identity())
		}
		if _, ok := s.Local("escape"); ok {
			t.Error("link out of the source: got a local path, want none")
		}
	})
}

func TestSpecialFiles(t *testing.T) {
	dir := t.TempDir()
	must(t, unix.Mkfifo(filepath.Join(dir, "fifo"), 0o644))
	l, err := net.Listen("unix", filepath.Join(dir, "socket"))
	must(t, err)
	defer l.Close()
	must(t, os.Symlink("fifo", filepath.Join(dir, "to-fifo")))
	writeFile(t, filepath.Join(dir, "names\n\xff\"'/\x01"), "")
	withBothRoots(t, dir, func(t *testing.T, s Source) {
		want := map[string]sheaf.EntryKind{"fifo": sheaf.EntryFIFO, "socket": sheaf.EntrySocket, "to-fifo": sheaf.EntryFIFO,
			"names\n\xff\"'": sheaf.EntryDir, "names\n\xff\"'/\x01": sheaf.EntryFile}
		got := listKinds(t, s)
		for path, kind := range want {
			if got[path] != kind {
				t.Errorf("%q is a %s, want %s", path, got[path], kind)
			}
		}
		// Opening a FIFO without a writer must not block.
		for _, path := range []string{"fifo", "socket", "to-fifo"} {
			if _, err := s.Open(t.Context(), path, ""); err == nil {
				t.Errorf("open %s: got no error, want one", path)
			}
		}
	})
	dev, err := Open("/dev", allowAll)
	must(t, err)
	defer dev.Close()
	if e, err := dev.Stat(t.Context(), "null"); err != nil || e.Kind != sheaf.EntryDevice {
		t.Errorf("/dev/null: got %+v, %v, want a device", e, err)
	}
}

func TestOneFile(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "a.txt"), "content")
	writeFile(t, filepath.Join(dir, "b.txt"), "neighbour")
	must(t, os.Symlink("a.txt", filepath.Join(dir, "link.csv")))
	for _, name := range []string{"a.txt", "link.csv"} {
		s, err := Open("file://"+filepath.Join(dir, name), allowAll)
		must(t, err)
		defer s.Close()
		var got []sheaf.Entry
		must(t, s.List(t.Context(), Scope{}, func(b []sheaf.Entry) error { got = append(got, b...); return nil }))
		if len(got) != 1 || got[0].Path != name || got[0].Size != 7 || got[0].Kind != sheaf.EntryFile {
			t.Errorf("%s: got %+v, want one file of 7 bytes", name, got)
		}
		f, err := s.Open(t.Context(), name, got[0].Identity())
		must(t, err)
		b, err := io.ReadAll(f)
		if f.Close(); string(b) != "content" {
			t.Errorf("%s: got %q, %v, want content", name, b, err)
		}
		if host, ok := s.Local(name); !ok || filepath.Base(host) != "a.txt" {
			t.Errorf("%s: got the local path %q, want that of a.txt", name, host)
		}
		if _, err := s.Open(t.Context(), "b.txt", ""); sheaf.ClassOf(err) != sheaf.NotFound {
			t.Errorf("the neighbour of %s: got %v, want NotFound", name, err)
		}
	}
}

// TestUnicodeNormalization checks that a path is used as written, or in composed form if the file system has it that way.
func TestUnicodeNormalization(t *testing.T) {
	for written, exists := range map[string]string{"Zu\u0308rich": "Zu\u0308rich", "Du\u0308rer": "D\u00fcrer", "K\u00f6ln": "K\u00f6ln"} {
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, exists, "a"), "x")
		s, err := Open("file://"+filepath.Join(dir, written), allowAll)
		must(t, err)
		if all := listKinds(t, s); all["a"] != sheaf.EntryFile {
			t.Errorf("%+q: got %v, want the file a", written, all)
		}
		s.Close()
	}
}

func TestOpenRejects(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	writeFile(t, filepath.Join(top, "allowed/in/a"), "")
	writeFile(t, filepath.Join(top, "allowed-not/a"), "")
	must(t, os.Symlink("../allowed-not", filepath.Join(top, "allowed/link")))
	must(t, unix.Mkfifo(filepath.Join(top, "allowed/fifo"), 0o644))
	cfg := Config{Files: []Root{{Path: filepath.Join(top, "allowed")}, {Path: filepath.Join(top, "allowed/in")},
		{Path: filepath.Join(top, "gone")}}}
	for _, c := range []struct {
		url   string
		class sheaf.Class
	}{
		{"file://" + top + "/allowed", ""},
		{"file://localhost" + top + "/allowed/in", ""},
		{top + "/allowed/in/../in/", ""},
		{top + "/allowed/in/a", ""},
		{"file://" + top + "/allowed%2Fin", ""},
		{top + "/allowed-not", sheaf.Denied},
		{top + "/allowed/link", sheaf.Denied},
		{top + "/allowed/../allowed-not", sheaf.Denied},
		{top, sheaf.Denied},
		{"/etc", sheaf.Denied},
		{"/nothing/there", sheaf.Denied},
		{top + "/allowed/nothing", sheaf.NotFound},
		{top + "/allowed/in/a/b", sheaf.NotFound},
		{top + "/allowed/fifo", sheaf.Invalid},
		{"", sheaf.Invalid},
		{"relative/path", sheaf.Invalid},
		{"file://relative/path", sheaf.Invalid},
		{"file:///%zz", sheaf.Invalid},
		{"/a\x00b", sheaf.Invalid},
		{"ftp://host/x", sheaf.Invalid},
		{"s3://bucket/x", sheaf.Unsupported},
		{"https://host/x", sheaf.Unsupported},
		{"job://name/out", sheaf.Unsupported},
		{"ipfs://not-a-cid", sheaf.Unsupported},
		{"car:///data/x.car", sheaf.Unsupported},
		{"http://169.254.7.7/private/", sheaf.Invalid},
		{"http://[::ffff:169.254.7.7]/", sheaf.Invalid},
		{"https://0xa9fe0707/", sheaf.Unsupported},
		{"HTTP://169.254.7.7/", sheaf.Invalid},
		{"file://169.254.7.7/latest", sheaf.Invalid},
	} {
		s, err := Open(c.url, cfg)
		if c.class == "" {
			if err != nil {
				t.Errorf("%q: %v", c.url, err)
				continue
			}
			s.Close()
			continue
		}
		var e *sheaf.Error
		if !errors.As(err, &e) || e.Class != c.class || e.Field != "source" {
			t.Errorf("%q: %s error %v, want %s", c.url, sheaf.ClassOf(err), err, c.class)
			continue
		}
		if e.Hint == "" {
			t.Errorf("%q: got %v, want a hint", c.url, e)
		}
		if e.Class == sheaf.Denied && !strings.Contains(e.Hint, "file_root") {
			t.Errorf("%q: got the hint %q, want it to name file_root", c.url, e.Hint)
		}
	}
}

func TestChangeIsDetected(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a")
	writeFile(t, path, "before")
	s, err := Open(dir, allowAll)
	must(t, err)
	defer s.Close()
	f, err := s.Open(t.Context(), "a", "")
	must(t, err)
	defer f.Close()
	must(t, f.Check())
	if f.Host() == nil {
		t.Error("local file: got no handle, want one")
	}
	writeFile(t, path, "longer than before")
	if err := f.Check(); !errors.Is(err, ErrChanged) || !strings.Contains(err.Error(), "stat:6:") {
		t.Errorf("another size: got %v, want ErrChanged with %q", err, "stat:6:")
	}
	writeFile(t, path, "before")
	must(t, os.Chtimes(path, time.Time{}, time.Unix(0, f.Entry().MTime+1)))
	if err := f.Check(); !errors.Is(err, ErrChanged) {
		t.Errorf("another time: got %v, want ErrChanged", err)
	}
	must(t, os.Chtimes(path, time.Time{}, time.Unix(0, f.Entry().MTime)))
	if err := f.Check(); err != nil {
		t.Errorf("the same size and time: %v", err)
	}
}

func TestUnreadableDirectoryIsAnError(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "a"), "")
	writeFile(t, filepath.Join(dir, "d/b"), "")
	s, err := Open(dir, allowAll)
	must(t, err)
	defer s.Close()
	// Replacing it with a link simulates an unreadable directory. File modes do not stop a test that
	// runs as root.
	w := s.(*fileSource)
	if _, err := w.readDir("a", make([]byte, direntBufferSize)); !errors.Is(err, unix.ENOTDIR) {
		t.Errorf("a file as a directory: got %v, want ENOTDIR", err)
	}
	must(t, os.Rename(filepath.Join(dir, "d"), filepath.Join(dir, "e")))
	must(t, os.Symlink("e", filepath.Join(dir, "d")))
	if _, err := w.readDir("d", make([]byte, direntBufferSize)); err == nil {
		t.Error("list under a link: got no error, want one")
	}
}

// TestReadAheadLimit checks the limit on reading ahead: a slow consumer still gets the whole listing of a tree with far
// more entries than the limit.
func TestReadAheadLimit(t *testing.T) {
	dir := t.TempDir()
	for d := range 40 {
		writeFile(t, filepath.Join(dir, strings.Repeat("x", d+1), "y/z"), "")
	}
	s, err := Open(dir, allowAll)
	must(t, err)
	defer s.Close()
	w := &walker{source: s.(*fileSource), scratch: make([]byte, direntBufferSize), yield: func([]sheaf.Entry) error { return nil }}
	w.wake.L = &w.mu
	w.root, w.readAhead = newDirNode(""), maxReadAhead+1 // no reader would start on anything
	var got []string
	w.yield = func(batch []sheaf.Entry) error {
		for _, e := range batch {
			got = append(got, e.Path)
		}
		return nil
	}
	must(t, w.emit(t.Context(), w.root))
	must(t, w.flush(t.Context()))
	if len(got) != 120 || !slices.IsSorted(got) {
		t.Fatalf("got %d entries, want 120 in order", len(got))
	}
}

// TestPortableListing compares the listing of other systems with that of Linux.
func TestPortableListing(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a", "a.txt", "b/x", "z"} {
		writeFile(t, filepath.Join(dir, "d", name), name)
	}
	for name, target := range map[string]string{"in": "a", "tree": "b", "out": "/etc", "nowhere": "none"} {
		must(t, os.Symlink(target, filepath.Join(dir, "d", name)))
	}
	must(t, unix.Mkfifo(filepath.Join(dir, "d", "pipe"), 0o600))
	withBothRoots(t, dir, func(t *testing.T, s Source) {
		f := s.(*fileSource)
		for _, path := range []string{"", "d", "d/b"} {
			want, err := f.readDir(path, make([]byte, direntBufferSize))
			must(t, err)
			got, err := f.readPortableDir(path)
			must(t, err)
			if len(got.items) != len(want.items) {
				t.Fatalf("%q has %d entries, want %d", path, len(got.items), len(want.items))
			}
			for i := range want.items {
				gotEntry, wantEntry := got.items[i].fileStat, want.items[i].fileStat
				if gotEntry.kind != sheaf.EntryFile && gotEntry.kind == wantEntry.kind {
					gotEntry, wantEntry = fileStat{}, fileStat{} // only files have a size and a time
				}
				if got.name(i) != want.name(i) || gotEntry != wantEntry {
					t.Errorf("%q: %s %+v, want %s %+v", path, got.name(i), gotEntry, want.name(i), wantEntry)
				}
			}
		}
		for _, path := range []string{"d/tree", "d/a"} {
			if _, err := f.readPortableDir(path); !errors.Is(err, unix.ENOTDIR) {
				t.Errorf("read %s as a directory: got %v, want ENOTDIR", path, err)
			}
		}
	})
}
