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
			"/proc/1": false, "/dev/shm/x": false, "/lib64/x": false, "/library": true, "/tmp/krb5cc_0": false,
			"out/.sheaf-out-1/a": false},
		"/dev/shm/p":       {"a": true, "/dev/shm/q": false, "__pycache__/a": false},
		"/home/u/.cache/p": {"a": true, "../q": false},
		"/":                {"data": true, "proc/1": false, "usr/lib/x": false},
	} {
		scope := Scope{Dir: dir, Home: "/home/u"}
		for name, want := range paths {
			if got := scope.Counts(name, 0); got != want {
				t.Errorf("%s in %s: got %t, want %t", name, dir, got, want)
			}
		}
	}
}

func TestDiskStamps(t *testing.T) {
	name, disk := filepath.Join(t.TempDir(), "f"), Disk{}
	write := func(content string, size int64) Stamp {
		t.Helper()
		long := time.Unix(1e9, 0)
		err := errors.Join(os.WriteFile(name+".new", []byte(content), 0o600), os.Truncate(name+".new", size),
			os.Chtimes(name+".new", long, long), os.Rename(name+".new", name))
		if err != nil {
			t.Fatal(err)
		}
		return disk.Stamp(name, Stamp{})
	}
	if first := write("a", MaxHashedBytes); !first.Equal(write("a", MaxHashedBytes)) || first.Equal(write("b", MaxHashedBytes)) {
		t.Error("files at the limit: got a comparison by attributes, want one by content")
	}
	if first := write("a", MaxHashedBytes+1); !first.Equal(disk.Stamp(name, Stamp{})) || first.Equal(write("b", MaxHashedBytes+1)) {
		t.Error("large files: got equal stamps after a replacement, or different ones without one")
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
	const kept, temporary = Written | Truncated, Written | Truncated | Temporary
	add(0, Access{Path: "kept", Use: kept}, Access{Path: "in turn", Use: temporary}, Access{Path: "updated", Use: Written})
	add(2, Access{Path: "in turn", Use: temporary}, Access{Path: "overlap", Use: temporary}, Access{Path: "updated", Use: Written})
	add(3, Access{Path: "overlap", Use: temporary}, Access{Path: "kept", Use: kept}, Access{Path: "own", Use: kept})
	if got, want := all.Overwritten(), []string{"kept", "overlap"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzDecode(f *testing.F) {
	files := []Access{{"a/b", Opened, Stamp{File, 1, 2}}, {"a/c\xff", Written, Stamp{}}}
	listings := []Listing{{".", 8, true, []string{".csv"}}}
	seed := &Trace{Accesses: files, Shared: []SetID{7}, Listings: listings, Sets: Sets{7: files}, Gap: "x", Host: "h"}
	seed.Calls = []*Trace{{Accesses: files, Shared: seed.Shared, Listings: seed.Listings}, {Gap: "y"}}
	if got, err := Decode(seed.Encode()); err != nil || !reflect.DeepEqual(got, seed) {
		f.Fatalf("got %+v and error %v, want %+v", got, err, seed)
	}
	f.Add(seed.Encode())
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
