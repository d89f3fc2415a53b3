package source

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

// stampedDir is an input with a table of stamps.
type stampedDir struct {
	t          rapid.TB
	dir, table string
}

func (d stampedDir) must(errs ...error) {
	d.t.Helper()
	if err := errors.Join(errs...); err != nil {
		d.t.Fatal(err)
	}
}

// newProcess forgets all that is in memory.
func (d stampedDir) newProcess(table *StampTable) Config {
	stamps.mu.Lock()
	defer stamps.mu.Unlock()
	stamps.recent, stamps.older = map[uint64]uint64{}, nil
	return Config{Files: []Root{{Path: d.dir}}, StagingDir: d.dir, Stamps: table}
}

// list returns the stamps that a new process finds, and the files that it reads.
func (d stampedDir) list(table *StampTable) (all map[string]uint64, read []string) {
	s, err := openFile(d.dir, d.newProcess(table))
	d.must(err)
	defer s.Close()
	var mu sync.Mutex
	wanted := func(path string) bool {
		mu.Lock()
		defer mu.Unlock()
		read = append(read, filepath.Base(path))
		return true
	}
	all = map[string]uint64{}
	d.must(s.List(context.Background(), Scope{Stamp: wanted}, func(entries []sheaf.Entry) error {
		for _, e := range entries {
			all[e.Path] = e.Stamp
		}
		return nil
	}))
	slices.Sort(read)
	return all, read
}

// stampLater stamps a file as a process does once the file is old enough, and waits until an edit would change its change time.
func (d stampedDir) stampLater(name string) {
	c := d.newProcess(&StampTable{Path: d.table})
	f, err := os.Open(filepath.Join(d.dir, name))
	d.must(err)
	defer f.Close()
	_, err = c.stampFile(context.Background(), f, make([]byte, sampleBytes), time.Now().Add(2*changeTimeTick))
	c.Stamps.flush()
	info, statErr := f.Stat()
	for d.must(err, statErr); ; time.Sleep(time.Millisecond) {
		d.must(os.Chtimes(d.table, time.Time{}, time.Now()))
		now, err := os.Stat(d.table)
		if d.must(err); newInodeState(now).ctime > newInodeState(info).ctime {
			return
		}
	}
}

// TestStampTable: a new process finds the same stamps as without a table, and reads only the files that it has no record of.
func TestStampTable(t *testing.T) {
	base, n := t.TempDir(), 0
	sizes := map[string]int{"a": 1, "b": 1, "large": maxHashedBytes + 1}
	names := slices.Sorted(maps.Keys(sizes))
	rapid.Check(t, func(t *rapid.T) {
		n++
		d, started := stampedDir{t, fmt.Sprint(base, "/", n), fmt.Sprint(base, "/table", n)}, time.Now()
		d.must(os.Mkdir(d.dir, 0o755), os.WriteFile(d.table, nil, 0o600))
		defer os.RemoveAll(d.dir)
		var records []string // the file of each, or "" if that has changed since
		var version byte
		write := func(name, to string) { // keeps the size and the modification time
			version++
			content := make([]byte, sizes[name])
			content[len(content)/3] = version
			d.must(os.WriteFile(to, content, 0o644), os.Chtimes(to, time.Time{}, time.Unix(1, 0)))
		}
		for _, name := range names {
			write(name, filepath.Join(d.dir, name))
			d.stampLater(name)
			records = append(records, name)
		}
		for range rapid.IntRange(1, 4).Draw(t, "length") {
			name := rapid.SampledFrom(names).Draw(t, "name")
			file, isChanged := filepath.Join(d.dir, name), true
			switch rapid.SampledFrom([]string{"overwrite", "replace", "chmod", "stamp", "stamp", "cut"}).Draw(t, "action") {
			case "overwrite":
				write(name, file)
			case "replace":
				write(name, file+".new")
				d.must(os.Rename(file+".new", file))
			case "chmod":
				d.must(os.Chmod(file, 0o755))
			case "stamp":
				d.stampLater(name)
				records, isChanged = append(records, name), false
			case "cut":
				size := rapid.IntRange(0, len(records)*recordSize).Draw(t, "size")
				d.must(os.Truncate(d.table, int64(size)))
				records, isChanged = records[:size/recordSize], false
			}
			for i := range records {
				if isChanged && records[i] == name {
					records[i] = ""
				}
			}
			got, read := d.list(&StampTable{Path: d.table})
			if want, _ := d.list(nil); !maps.Equal(got, want) {
				t.Fatalf("got the stamps %x, want %x", got, want)
			}
			if time.Since(started) > changeTimeTick/2 { // on a slow machine, listings add records too
				return
			}
			want := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(records, name) })
			if !slices.Equal(read, want) {
				t.Fatalf("got %q read, want %q", read, want)
			}
		}
	})
}

func TestListingFillsStampTable(t *testing.T) {
	d := stampedDir{t, t.TempDir(), t.TempDir() + "/table"}
	d.must(os.WriteFile(d.dir+"/a", []byte("a"), 0o644))
	time.Sleep(changeTimeTick + 50*time.Millisecond)
	want, _ := d.list(&StampTable{Path: d.table})
	if got, read := d.list(&StampTable{Path: d.table}); !maps.Equal(got, want) || len(read) > 0 {
		t.Errorf("got %x and %q read, want %x and none", got, read, want)
	}
}
