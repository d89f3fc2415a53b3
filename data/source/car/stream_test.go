package car

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// newTestWriter starts a CAR file.
func newTestWriter(t *testing.T) (*Writer, string) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "x.car"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	w, err := NewWriter(t.Context(), f, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Close() })
	return w, f.Name()
}

// streamCAR writes the files one by one, in the order of their paths.
func streamCAR(t *testing.T, files map[string]string) (string, cid.Cid) {
	t.Helper()
	w, path := newTestWriter(t)
	var names []string
	for name := range files {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		if _, err := w.Add(name, strings.NewReader(files[name])); err != nil {
			t.Fatal(err)
		}
	}
	root, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return "car://" + path, root
}

func TestStreamSuite(t *testing.T) {
	sourcetest.Run(t, sourcetest.Harness{New: func(t *testing.T, files map[string]string) source.Source {
		url, _ := streamCAR(t, files)
		return open(t, url)
	}, AnyBytes: true})
}

// memoryFiles is a set of files in memory.
type memoryFiles map[string]string

func (m memoryFiles) List(_ context.Context, _ source.Scope, yield func([]sheaf.Entry) error) error {
	all := map[string]sheaf.Entry{}
	for name := range m {
		all[name] = sheaf.Entry{Path: name, Kind: sheaf.EntryFile}
		for dir := parentDir(name); dir != ""; dir = parentDir(dir) {
			all[dir] = sheaf.Entry{Path: dir, Kind: sheaf.EntryDir}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if err := yield([]sheaf.Entry{all[name]}); err != nil {
			return err
		}
	}
	return nil
}

func (m memoryFiles) Open(_ context.Context, path, _ string) (source.File, error) {
	return &memoryFile{Reader: strings.NewReader(m[path])}, nil
}

// memoryFile implements the methods of a file that the CAR writer uses.
type memoryFile struct {
	source.File
	io.Reader
}

func (f *memoryFile) Read(p []byte) (int, error) { return f.Reader.Read(p) }
func (*memoryFile) Check() error                 { return nil }
func (*memoryFile) Close() error                 { return nil }

// numberedFiles returns n files in a directory.
func numberedFiles(dir string, n int) map[string]string {
	files := map[string]string{}
	for i := range n {
		files[fmt.Sprintf("%s%06d", dir, i)] = fmt.Sprint(i % 10)
	}
	return files
}

// TestStreamMatchesWrite checks that a Writer gives the same root as Write for trees of any shape.
func TestStreamMatchesWrite(t *testing.T) {
	full := 256 << 10 / (6 + 36) // the largest directory in one block: names of six bytes and their CIDs
	for name, files := range map[string]map[string]string{
		"nothing": nil,
		// "a" is removed below
		"order":          {"a": "1", "a-b": "2", "a/b": "3", "a/b-c": "4", "a.b": "5", "b/c/d": "6", "b/c.d": "7", "b/c0/d": "8"},
		"large":          {"big": strings.Repeat("0123456789abcdef", 200_000), "d/empty": ""},
		"just one block": numberedFiles("d/", full),
		"just in shards": numberedFiles("d/", full+1),
		"root in shards": numberedFiles("", 20_000),
		"more than held": numberedFiles("some directory with a long name, so that its files do not fit/and another file name that is long ",
			60_000),
		"shards, and not": {"a/x": "1", "z/x": "2"},
	} {
		t.Run(name, func(t *testing.T) {
			switch name {
			case "order":
				delete(files, "a")
			case "shards, and not":
				for k, v := range numberedFiles("m/", 9000) {
					files[k] = v
				}
			}
			url, root := streamCAR(t, files)
			if want, err := WriteFiles(t.Context(), memoryFiles(files), io.Discard); err != nil || root != want {
				t.Errorf("got the root %s, want %s (%v)", root, want, err)
			}
			s := open(t, url)
			n := 0
			for _, e := range sourcetest.List(t, s, source.Scope{}) {
				if e.Kind != sheaf.EntryFile {
					continue
				}
				if n++; n%997 != 1 {
					continue
				}
				if got, err := readFile(t, s, e.Path); err != nil || got != files[e.Path] {
					t.Fatalf("%q: got %q, %v, want %q", e.Path, got, err, files[e.Path])
				}
			}
			if n != len(files) {
				t.Errorf("got %d files, want %d", n, len(files))
			}
		})
	}
}

// TestStreamRetry checks that a failed file leaves nothing behind and can be added again, and that an unfinished CAR
// file is invalid.
func TestStreamRetry(t *testing.T) {
	w, path := newTestWriter(t)
	want, wantRoot := streamCAR(t, map[string]string{"a": "x", "d/big": strings.Repeat("b", 3<<20)})
	if _, err := w.Add("a", strings.NewReader("x")); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("the node is gone")
	for range 2 {
		half := io.MultiReader(strings.NewReader(strings.Repeat("c", 2<<20)), iotest.ErrReader(broken))
		if _, err := w.Add("d/big", half); !errors.Is(err, broken) {
			t.Fatalf("a reader that fails: got %v, want %v", err, broken)
		}
	}
	if _, err := w.Add("d/big", strings.NewReader(strings.Repeat("b", 3<<20))); err != nil {
		t.Fatal(err)
	}
	s, err := Opener([]source.Root{{Path: "/"}})("car://" + path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Stat(t.Context(), "a"); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("half a CAR file is read: got %v, want Invalid", err)
	}
	s.Close()
	root, err := w.Finish()
	if err != nil {
		t.Fatal(err)
	}
	if root != wantRoot || !bytes.Equal(readCAR(t, "car://"+path), readCAR(t, want)) {
		t.Errorf("got the root %s, want %s and equal bytes", root, wantRoot)
	}
}

// TestStreamLinks checks that a symbolic link stays a link.
func TestStreamLinks(t *testing.T) {
	w, path := newTestWriter(t)
	_, err := w.Add("d/file", strings.NewReader("x"))
	if err == nil {
		_, err = w.AddLink("link", "d/file")
	}
	if err == nil {
		_, err = w.AddLink("away", "../../etc")
	}
	if err == nil {
		_, err = w.Finish()
	}
	if err != nil {
		t.Fatal(err)
	}
	s := open(t, "car://"+path)
	if got, err := readFile(t, s, "link"); err != nil || got != "x" {
		t.Errorf("through the link: got %q, %v, want x", got, err)
	}
	if e, err := s.Stat(t.Context(), "away"); err != nil || e.Kind != sheaf.EntryEscape {
		t.Errorf("link out of the source: got %+v, %v, want EntryEscape", e, err)
	}
}

// TestStreamRejects checks paths that cannot be directories.
func TestStreamRejects(t *testing.T) {
	for name, files := range map[string][]string{
		"a name twice":                 {"d/a", "d/a"},
		"a directory twice":            {"d/a", "e", "d/b"},
		"a file that is a directory":   {"d", "d/b"},
		"a name twice among very many": nil,
	} {
		w, _ := newTestWriter(t)
		if files == nil {
			for i := range 9000 {
				files = append(files, fmt.Sprintf("%06d", i))
			}
			files = append(files, "004711")
		}
		var err error
		for _, f := range files {
			if err == nil {
				_, err = w.Add(f, strings.NewReader(f))
			}
		}
		if err == nil {
			_, err = w.Finish()
		}
		if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(fmt.Sprint(err), "repeated") {
			t.Errorf("%s: got %v, want Invalid for a repeated name", name, err)
		}
	}
}
