package deps

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestScope(t *testing.T) {
	for dir, paths := range map[string]map[string]bool{
		"/home/u": {"a": true, ".cache/x": false, ".cached": true, ".ssh/id": false, ".config/tool": true, ".config/gcloud/x": false,
			"/proc/1": false, "/dev/shm/x": true, "/dev/null": false, "/run/media/u/x": true, "/run/x": false,
			"src/.mypy_cache/x": false, "/tmp/hsperfdata_u/1": false, "/scratch/pytest-of-u": false, "pytest-of-u/x": true,
			"/lib64/x": false, "/library": true, "/tmp/krb5cc_0": false,
			"out/.sheaf-out-1/a": false},
		"/dev/shm/p":       {"a": true, "__pycache__/a": false},
		"/home/u/.cache/p": {"a": true, "../q": false},
		"/":                {"data": true, "proc/1": false, "usr/lib/x": false},
	} {
		scope := Scope{Dir: dir, Home: "/home/u", Temp: "/scratch"}
		for name, want := range paths {
			if got := scope.Counts(name, 0); got != want {
				t.Errorf("%s in %s: got %t, want %t", name, dir, got, want)
			}
		}
	}
}

// TestDiskStamps replaces a file by one with the same size and modification time.
func TestDiskStamps(t *testing.T) {
	const large = MaxHashedBytes + 1
	for name, c := range map[string]struct {
		method       Method
		size, offset int64 // of the byte that differs, or -1
		mode         os.FileMode
		differs      bool
	}{
		"the same content":             {AsInput, MaxHashedBytes, -1, 0o600, false},
		"other content":                {AsInput, MaxHashedBytes, 100 << 10, 0o600, true},
		"a copy of a large input":      {AsInput, large, -1, 0o600, true},
		"its first byte":               {AsInput, large, 0, 0o600, true},
		"its last byte":                {AsInput, large, large - 1, 0o600, true},
		"a copy of a large output":     {AsOutput, large, -1, 0o600, true},
		"a small file that was probed": {AsProbed, MaxProbedBytes, 0, 0o600, true},
		"a larger one":                 {AsProbed, MaxProbedBytes + 1, 0, 0o600, false},
		"an executable input":          {AsInput, 1, -1, 0o700, true},
		"other permissions":            {AsInput, 1, -1, 0o644, false},
		"an executable output":         {AsOutput, 1, -1, 0o700, false},
	} {
		path := filepath.Join(t.TempDir(), "f")
		write := func(offset int64, mode os.FileMode) {
			content, long := make([]byte, c.size), time.Unix(1e9, 0)
			if offset >= 0 {
				content[offset] = 1
			}
			err := errors.Join(os.WriteFile(path+".new", content, mode), os.Chtimes(path+".new", long, long), os.Rename(path+".new", path))
			if err != nil {
				t.Fatal(err)
			}
		}
		write(-1, 0o600)
		first := Disk{}.Take(path, c.method, Stamp{})
		write(c.offset, c.mode)
		if got := !(Disk{}).Stamp(path, first).Equal(first); got != c.differs {
			t.Errorf("%s: got a difference: %t, want %t", name, got, c.differs)
		}
	}
}

// TestVerdicts: each verdict of 0.4.0 has the role that it had there.
func TestVerdicts(t *testing.T) {
	for verdict, want := range map[byte]Role{0: InputRole, 1: InputRole, 8: OutputRole, 8 | 32: OutputRole, 8 | 16: SharedRole,
		8 | 128: SharedRole, 8 | 32 | 64: TemporaryRole} {
		stored := []byte{1, 0, 0, 1, 0, 1, 'a', verdict, byte(Dir), 0, 0, 0}
		trace, err := Decode(stored)
		if err != nil {
			t.Fatal(err)
		}
		if got := FindRole(trace.Accesses[0], Unchanged, &Scope{Dir: "/w"}); got != want {
			t.Errorf("verdict %d: got role %d, want %d", verdict, got, want)
		}
	}
}

func TestHidden(t *testing.T) {
	for dir, paths := range map[string]map[string]bool{
		"/home/u":          {".app": true, ".app/x": true, "a/.app": false, ".named/x": false},
		"/home/u/.local/p": {"x": false, "/home/u/.local/x": true, "/home/user/.app": false},
	} {
		scope := Scope{Dir: dir, Home: "/home/u"}
		scope.AddRoot("/home/u/.named")
		for name, want := range paths {
			if got := scope.IsHidden(name); got != want {
				t.Errorf("%s in %s: got %t, want %t", name, dir, got, want)
			}
		}
	}
}

func TestResolver(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	err = errors.Join(err, os.MkdirAll(root+"/w/d", 0o700), os.MkdirAll(root+"/x/y", 0o700), os.Symlink("../x/y", root+"/w/l"))
	if err != nil {
		t.Fatal(err)
	}
	r := NewResolver(root + "/w")
	for name, want := range map[string]string{"a": "a", "./d//a/": "d/a", "l": "l", "l/a": root + "/x/y/a", "l/../a": root + "/x/a",
		"../w/a": "a", root + "/w": ".", "l/no/a": root + "/x/y/no/a", ".": "."} {
		if got := r.Resolve(name); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestTruncations(t *testing.T) {
	var all Truncations
	add := func(start int64, accesses ...Access) {
		all.Add(&Trace{Accesses: accesses}, time.Unix(start, 0), 2*time.Second)
	}
	const kept, temporary = Changed | Truncated, Truncated | Created | Removed
	add(0, Access{Path: "kept", Use: kept}, Access{Path: "in turn", Use: temporary}, Access{Path: "updated", Use: Changed})
	add(2, Access{Path: "in turn", Use: temporary}, Access{Path: "overlap", Use: temporary}, Access{Path: "updated", Use: Changed})
	add(3, Access{Path: "overlap", Use: temporary}, Access{Path: "kept", Use: kept}, Access{Path: "own", Use: kept})
	if got, want := all.Overwritten(), []string{"kept", "overlap"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzDecode(f *testing.F) {
	files := []Access{{Path: "a/b", Use: Opened, Stamp: Stamp{File, hasMode, 1, 2}},
		{"a/c\xff", Removed | Changed, Stamp{}, Stamp{UnreadFile, 0, 3, 4}}}
	listings := []Listing{{".", 8, true, []string{".csv"}, true}}
	seed := &Trace{Accesses: files, Shared: []SetID{7}, Listings: listings, Sets: Sets{7: files}, Gap: "x", Host: "h"}
	seed.Calls = []*Trace{{Accesses: files, Shared: seed.Shared, Listings: seed.Listings}, {Gap: "y", Minor: true}}
	if got, err := Decode(seed.Encode()); err != nil || !reflect.DeepEqual(got, seed) {
		f.Fatalf("got %+v and error %v, want %+v", got, err, seed)
	}
	f.Add(seed.Encode())
	f.Add([]byte{1, 0, 0, 1, 0, 1, 'a', 8 | 32, byte(Dir), 0, 0, 0}) // of 0.4.0
	f.Fuzz(func(t *testing.T, data []byte) {
		trace, err := Decode(data)
		if err != nil {
			return
		}
		if again, err := Decode(trace.Encode()); err != nil || !reflect.DeepEqual(again, trace) {
			t.Errorf("got %+v and error %v, want %+v", again, err, trace)
		}
	})
}
