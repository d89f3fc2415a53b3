// Package sourcetest is the test suite that every kind of source passes. The tests of a source call [Run] with a
// [Harness], and add tests for its special features.
package sourcetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Harness creates sources of one kind.
type Harness struct {
	// New returns a source that contains exactly the given files, whose paths are relative to the root. It cleans up
	// with the test.
	New func(t *testing.T, files map[string]string) source.Source

	// Replace gives a file of the last source made by New new content of the same length. It is nil for sources whose
	// files never change.
	Replace func(t *testing.T, path, content string)

	// AnyBytes says that names may contain any bytes except slashes and NUL.
	AnyBytes bool
}

// Run runs the suite.
func Run(t *testing.T, h Harness) {
	t.Run("listing", h.testListing)
	t.Run("order", h.testOrder)
	t.Run("scope", h.testScope)
	t.Run("large listing", h.testLargeListing)
	t.Run("early stop", h.testEarlyStop)
	t.Run("read", h.testRead)
	t.Run("change", h.testChange)
	t.Run("invalid paths", h.testInvalidPaths)
	t.Run("concurrency", h.testConcurrency)
}

// List returns a whole listing. It fails the test if a batch is too large.
func List(t *testing.T, s source.Source, scope source.Scope) []sheaf.Entry {
	t.Helper()
	var all []sheaf.Entry
	err := s.List(t.Context(), scope, func(batch []sheaf.Entry) error {
		if len(batch) == 0 || len(batch) > source.BatchEntries {
			t.Errorf("got a batch of %d entries, want 1 to BatchEntries", len(batch))
		}
		all = append(all, batch...)
		clear(batch) // the source may reuse the slice, but must not need its content
		return nil
	})
	if err != nil {
		t.Fatalf("list %+v: %v", scope.Below, err)
	}
	return all
}

// Paths returns the paths of entries, with a slash after directories.
func Paths(entries []sheaf.Entry) []string {
	var paths []string
	for _, e := range entries {
		if e.Kind == sheaf.EntryDir {
			e.Path += "/"
		}
		paths = append(paths, e.Path)
	}
	return paths
}

func checkEqual(t *testing.T, label string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s:\n got %q\nwant %q", label, got, want)
	}
}

func (h Harness) testListing(t *testing.T) {
	s := h.New(t, map[string]string{"a.txt": "12345", "d/b": "", "d/e/c": "x"})
	all := List(t, s, source.Scope{})
	checkEqual(t, "listing", Paths(all), []string{"a.txt", "d/", "d/b", "d/e/", "d/e/c"})
	for _, e := range all {
		want := map[string]int64{"a.txt": 5, "d/b": 0, "d/e/c": 1}[e.Path]
		if e.Size != want {
			t.Errorf("%s: size %d, want %d", e.Path, e.Size, want)
		}
		if e.Kind == sheaf.EntryFile && e.Tag == "" && e.MTime == 0 {
			t.Errorf("%s: got neither a tag nor a time, want one", e.Path)
		}
		if e.Kind != sheaf.EntryFile && e.Kind != sheaf.EntryDir {
			t.Errorf("%s: got a %s, want a file or directory", e.Path, e.Kind)
		}
		st, err := s.Stat(t.Context(), e.Path)
		if err != nil || st.Kind != e.Kind || st.Size != e.Size || st.Identity() != e.Identity() || st.Path != e.Path {
			t.Errorf("Stat %s: got %+v, %v, want %+v as listed", e.Path, st, err, e)
		}
	}
	if all := List(t, h.New(t, nil), source.Scope{}); len(all) != 0 {
		t.Errorf("empty source: got %q, want no entries", Paths(all))
	}
}

// testOrder checks that entries are sorted by their whole path, in which "/" comes after "-" and "." and before "0".
func (h Harness) testOrder(t *testing.T) {
	names := []string{"a/x", "a-b/x", "a-b.x", "a.txt", "a0", "a/a/a", "a/a.b", "A", "b", "a-/x", "é/x", "\u00e9.x", " /x", "!"}
	if h.AnyBytes {
		names = append(names, "\xff", "\xfe/x", "new\nline", "quo\"te'", "\x01/\x02", "tab\t")
	}
	// Few short names, so that many extend a sibling. Files end with "!" and directories do not.
	random := rand.New(rand.NewPCG(1, 2))
	name := func() string { return []string{"a", "a-", "a-b", "a-b.c", "a.b", "a b", "a0"}[random.IntN(7)] }
	for i := range 60 {
		top := fmt.Sprint("r", i%15, []string{"", "-x"}[random.IntN(2)], "/")
		for range random.IntN(3) {
			top += name() + "/"
		}
		names = append(names, top+name()+"!")
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	files := map[string]string{}
	dirs := map[string]bool{}
	for _, n := range names {
		files[n] = n
		for i := range n {
			if n[i] == '/' {
				dirs[n[:i]] = true
			}
		}
	}
	want := names
	for d := range dirs {
		want = append(want, d)
	}
	slices.Sort(want)
	var got []string
	s := h.New(t, files)
	for _, e := range List(t, s, source.Scope{}) {
		got = append(got, e.Path)
	}
	checkEqual(t, "order", got, want)
	for n := range files {
		if got := readFile(t, s, n, ""); got != n {
			t.Errorf("%q: got %q, want its name", n, got)
		}
	}
}

func (h Harness) testScope(t *testing.T) {
	s := h.New(t, map[string]string{"a/b/c": "", "a/b/d/e": "", "a/f": "", "ab/g": "", "z": ""})
	checkEqual(t, "below a", Paths(List(t, s, source.Scope{Below: "a"})), []string{"a/b/", "a/b/c", "a/b/d/", "a/b/d/e", "a/f"})
	checkEqual(t, "below a/b", Paths(List(t, s, source.Scope{Below: "a/b"})), []string{"a/b/c", "a/b/d/", "a/b/d/e"})
	only := func(dirs ...string) func(string) bool {
		return func(dir string) bool { return slices.Contains(dirs, dir) }
	}
	checkEqual(t, "descend a", Paths(List(t, s, source.Scope{Descend: only("a")})), []string{"a/", "a/b/", "a/f", "ab/", "z"})
	checkEqual(t, "descend nothing", Paths(List(t, s, source.Scope{Descend: only()})), []string{"a/", "ab/", "z"})
	checkEqual(t, "descend below", Paths(List(t, s, source.Scope{Below: "a", Descend: only("a/b")})),
		[]string{"a/b/", "a/b/c", "a/b/d/", "a/f"})
}

// testLargeListing lists more entries than fit in a batch, in wide and in deep directories.
func (h Harness) testLargeListing(t *testing.T) {
	files := map[string]string{}
	for i := range source.BatchEntries + 7 {
		files[fmt.Sprintf("wide/%d", i)] = ""
		if i%20 == 0 {
			files[fmt.Sprintf("tree/%d/%d", i%13, i)] = ""
		}
	}
	files[strings.Repeat("deep/", 100)+"end"] = ""
	all := List(t, h.New(t, files), source.Scope{})
	n := 0
	for i, e := range all {
		if i > 0 && e.Path <= all[i-1].Path {
			t.Fatalf("got %q after %q, want ascending order", e.Path, all[i-1].Path)
		}
		if e.Kind == sheaf.EntryFile {
			if _, ok := files[e.Path]; !ok {
				t.Fatalf("got %q, want only files that were created", e.Path)
			}
			n++
		}
	}
	if n != len(files) {
		t.Fatalf("got %d files, want %d", n, len(files))
	}
}

func (h Harness) testEarlyStop(t *testing.T) {
	files := map[string]string{}
	for i := range source.BatchEntries + 500 {
		files[fmt.Sprintf("d%d/%d", i%7, i)] = ""
	}
	s := h.New(t, files)
	errStop, calls := errors.New("enough"), 0
	err := s.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { calls++; return errStop })
	if !errors.Is(err, errStop) || calls != 1 {
		t.Errorf("after yield failed: got %d calls, %v, want 1 and its error", calls, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	calls = 0
	err = s.List(ctx, source.Scope{}, func([]sheaf.Entry) error { cancel(); calls++; return nil })
	if !errors.Is(err, context.Canceled) || calls != 1 {
		t.Errorf("after cancellation: got %d calls, %v, want 1 and context.Canceled", calls, err)
	}
}

func readFile(t *testing.T, s source.Source, path, identity string) string {
	t.Helper()
	f, err := s.Open(t.Context(), path, identity)
	if err != nil {
		t.Fatalf("open %q: %v", path, err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatalf("read %q: %v", path, err)
	}
	if err := f.Check(); err != nil {
		t.Fatalf("check %q: %v", path, err)
	}
	return string(b)
}

func (h Harness) testRead(t *testing.T) {
	s := h.New(t, map[string]string{"d/a": "0123456789", "empty": ""})
	for _, e := range List(t, s, source.Scope{}) {
		if e.Kind != sheaf.EntryFile {
			continue
		}
		want := map[string]string{"d/a": "0123456789"}[e.Path]
		if got := readFile(t, s, e.Path, e.Identity()); got != want {
			t.Errorf("%s: got %q, want %q", e.Path, got, want)
		}
	}
	f, err := s.Open(t.Context(), "d/a", "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	part := make([]byte, 3)
	if _, err := f.ReadAt(part, 4); err != nil || string(part) != "456" {
		t.Errorf("ReadAt: got %q, %v, want 456", part, err)
	}
	if e := f.Entry(); e.Path != "d/a" || e.Size != 10 || e.Kind != sheaf.EntryFile {
		t.Errorf("Entry: got %+v, want the file d/a with 10 bytes", e)
	}
}

func (h Harness) testChange(t *testing.T) {
	s := h.New(t, map[string]string{"a": "before"})
	e, err := s.Stat(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Open(t.Context(), "a", "stat:1:1"); !errors.Is(err, source.ErrChanged) || sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("another identity: got %v, want source.ErrChanged and Conflict", err)
	}
	if h.Replace == nil {
		return
	}
	h.Replace(t, "a", "behind")
	if _, err := s.Open(t.Context(), "a", e.Identity()); !errors.Is(err, source.ErrChanged) || !strings.Contains(err.Error(), `"a"`) {
		t.Errorf("a changed file: got %v, want source.ErrChanged with %q", err, `"a"`)
	}
	if got := readFile(t, s, "a", ""); got != "behind" {
		t.Errorf("got %q, want the new content", got)
	}
}

func (h Harness) testInvalidPaths(t *testing.T) {
	s := h.New(t, map[string]string{"d/a": "x"})
	for _, path := range []string{"", "/", "/d/a", "../d/a", "d/../d/a", "d//a", "./d/a", "d/a/", ".", "..", "d/\x00"} {
		if _, err := s.Open(t.Context(), path, ""); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("open %q: got %v, want Invalid", path, err)
		}
		if _, err := s.Stat(t.Context(), path); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("stat %q: got %v, want Invalid", path, err)
		}
		// The empty path is the root, which may be a local directory.
		if host, ok := s.Local(path); ok && path != "" {
			t.Errorf("%q: got the local path %q, want none", path, host)
		}
	}
	for _, path := range []string{"b", "d/b", "d/a/b"} {
		if _, err := s.Open(t.Context(), path, ""); err == nil || errors.Is(err, source.ErrChanged) {
			t.Errorf("open %q: got %v, want an error other than ErrChanged", path, err)
		}
		if _, err := s.Stat(t.Context(), path); err == nil {
			t.Errorf("stat %q: got no error, want one", path)
		}
	}
	if _, err := s.Open(t.Context(), "b", ""); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("open a missing file: got %v, want NotFound", err)
	}
	if _, err := s.Open(t.Context(), "d", ""); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("open a directory: got %v, want Invalid", err)
	}
	if err := s.List(t.Context(), source.Scope{Below: "nowhere"}, func([]sheaf.Entry) error {
		return nil
	}); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("list a missing directory: got %v, want NotFound", err)
	}
}

// testConcurrency lists from several goroutines at once.
func (h Harness) testConcurrency(t *testing.T) {
	files := map[string]string{}
	for i := range 200 {
		files[fmt.Sprintf("%d/%d", i%17, i)] = ""
	}
	s := h.New(t, files)
	want := Paths(List(t, s, source.Scope{}))
	results := make(chan []string)
	for range 4 {
		go func() {
			var all []sheaf.Entry
			if err := s.List(t.Context(), source.Scope{}, func(b []sheaf.Entry) error { all = append(all, b...); return nil }); err != nil {
				t.Error(err)
			}
			results <- Paths(all)
		}()
	}
	for range 4 {
		checkEqual(t, "a listing beside others", <-results, want)
	}
}
