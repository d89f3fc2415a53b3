package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

func must(t fataler, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

func open(t fataler, dir string) *Store {
	t.Helper()
	s, err := Open(dir, Options{Stdout: 256 << 10, Stderr: 256 << 10})
	must(t, err)
	return s
}

func run(t fataler, s *Store) *Run {
	t.Helper()
	r, err := s.Run("run-1")
	must(t, err)
	return r
}

// crash releases a store's resources as the end of its process would.
func crash(s *Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, r := range s.open {
		_ = r.closeFiles(markNever)
	}
	s.lock.Close()
}

func record(p int, attempt uint32) Record {
	return Record{
		Partition: p, Attempt: attempt, Generation: 2, Outcome: sheaf.OutcomeFailed, Failure: sheaf.FailExit, ExitCode: -1,
		Started: time.UnixMilli(1_700_000_000_123), Duration: 1500 * time.Millisecond, CPU: 20 * time.Millisecond, PeakMemory: 5 << 20,
		Message: fmt.Sprintf("exit code 3 of %d.%d", p, attempt), Manifest: []byte("not empty\n"), Digest: [32]byte{1, byte(p)},
	}
}

func add(t fataler, r *Run, rec Record, stdout, stderr string) {
	t.Helper()
	var l *Logs
	if stdout+stderr != "" {
		var err error
		l, err = r.Logs(Key{rec.Partition, rec.Attempt})
		must(t, err)
		write(t, l, false, []byte(stdout))
		write(t, l, true, []byte(stderr))
	}
	must(t, r.Append(rec, l))
}

// write writes all of data.
func write(t fataler, l *Logs, stderr bool, data []byte) {
	t.Helper()
	n, err := l.Write(stderr, data)
	if err != nil || n != len(data) {
		t.Fatalf("got %d bytes written, want %d: %v", n, len(data), err)
	}
}

func readLog(t fataler, r *Run, p int, attempt uint32, stderr bool) string {
	t.Helper()
	lr, err := r.OpenLog(nil, p, attempt, stderr, false) //nolint:staticcheck // nothing waits without follow
	must(t, err)
	defer lr.Close()
	var b strings.Builder
	for {
		piece, err := lr.Next()
		if err != nil {
			return b.String()
		}
		if piece.Dropped > 0 {
			fmt.Fprintf(&b, "[%d]", piece.Dropped)
		}
		b.Write(piece.Data)
	}
}

func TestRecordsRoundTrip(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	r := run(t, s)
	if _, err := os.Stat(r.dir); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("got %v, want no directory for the run yet", err)
	}
	want := map[Key]Record{}
	for _, k := range []Key{{0, 1}, {300, 1}, {300, 3}, {300, 2}, {7, 1}, {5_000, 4}} {
		rec := record(k.Partition, k.Attempt)
		add(t, r, rec, "out", "")
		rec.Stdout.Size = 3
		want[k] = rec
	}
	ok := Record{Partition: 8, Attempt: 1, Outcome: sheaf.OutcomeSucceeded, Digest: output.Digest(nil)}
	must(t, r.Append(ok, nil))
	want[Key{8, 1}] = ok
	if _, err := r.Record(7, 1); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("a record is read before it is durable: got %v, want not found", err)
	}
	must(t, s.Sync())
	add(t, r, record(300, 2), "another", "") // repeating an attempt has no effect
	must(t, s.Sync())
	check := func() {
		t.Helper()
		for k, rec := range want {
			got, err := r.Record(k.Partition, k.Attempt)
			if err != nil || !reflect.DeepEqual(got, rec) {
				t.Errorf("%v: got %+v (%v), want %+v", k, got, err, rec)
			}
		}
		if got, err := r.Record(300, 0); err != nil || got.Attempt != 3 {
			t.Errorf("latest attempt of 300: got %d (%v), want 3", got.Attempt, err)
		}
		if got := readLog(t, r, 300, 2, false); got != "out" {
			t.Errorf("got stdout %q, want out", got)
		}
		var seen []string
		for rec, err := range r.Records([]Span{{6, 3, 0}, {300, 1, 2}}) {
			seen = append(seen, fmt.Sprint(rec.Partition, ".", rec.Attempt, " ", err == nil))
		}
		if fmt.Sprint(seen) != "[6.0 false 7.1 true 8.1 true 300.2 true]" {
			t.Errorf("records: got %v, want three of four found", seen)
		}
	}
	check()
	must(t, s.Close())
	s = open(t, dir)
	r = run(t, s)
	check()
	crash(s)
	must(t, os.Remove(filepath.Join(r.dir, "mark")))
	s = open(t, dir)
	r = run(t, s)
	check()
	if d := s.Corruptions(); len(d) > 0 {
		t.Errorf("got corruption %v, want none", d)
	}
	if ids, err := s.Runs(); err != nil || fmt.Sprint(ids) != "[run-1]" {
		t.Errorf("runs: got %v %v, want run-1", ids, err)
	}
	must(t, s.DeleteRun("run-1"))
	if ids, _ := s.Runs(); len(ids) != 0 {
		t.Errorf("runs after deletion: got %v, want none", ids)
	}
	if err := r.Append(record(1, 1), nil); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("append to a deleted run: got %v, want not found", err)
	}
	must(t, s.Close())
}

func TestStoreIsLocked(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	if _, err := Open(dir, Options{}); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("opened twice: got %v, want a conflict", err)
	}
	must(t, s.Close())
	must(t, os.WriteFile(filepath.Join(dir, "FORMAT"), []byte("sheaf client store 9\n"), 0o600))
	if _, err := Open(dir, Options{}); sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), "store 9") {
		t.Errorf("another format: got %v, want a conflict", err)
	}
}

func TestManyRunsShareDescriptors(t *testing.T) {
	s := open(t, t.TempDir())
	defer s.Close()
	for round := range 2 {
		for i := range hardMaxOpenRuns * 2 {
			r, err := s.Run(sheaf.RunID(fmt.Sprintf("r%d", i)))
			must(t, err)
			add(t, r, record(round, 1), "x", "")
			if i%50 == 0 {
				must(t, s.Sync())
			}
		}
		must(t, s.Sync())
	}
	if n := len(s.open); n > hardMaxOpenRuns+1 {
		t.Errorf("got %d open runs, want at most the hard limit", n)
	}
	s.CloseIdle()
	if n := len(s.open); n != maxOpenRuns {
		t.Errorf("got %d open runs after CloseIdle, want %d", n, maxOpenRuns)
	}
	n := 0
	must(t, s.Unacked(func(sheaf.RunID, Record) error { n++; return nil }))
	if n != hardMaxOpenRuns*4 {
		t.Errorf("got %d records, want %d", n, hardMaxOpenRuns*4)
	}
}

// TestModel runs random operations with restarts and crashes, and compares the store with a map.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("/dev/shm", "store-model") // in memory, since the test does not depend on the disk
		must(t, err)
		defer os.RemoveAll(dir)
		s := open(t, dir)
		r := run(t, s)
		type item struct{ durable, acked bool }
		model := map[Key]*item{}
		waiting := map[Key]bool{}
		key := rapid.Custom(func(t *rapid.T) Key {
			return Key{rapid.SampledFrom([]int{0, 1, 255, 256, 257, 9000}).Draw(t, "partition"),
				uint32(rapid.IntRange(1, 4).Draw(t, "attempt"))}
		})
		reopen := func() {
			clear(waiting)
			s = open(t, dir)
			r = run(t, s)
		}
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				for _, k := range rapid.SliceOfN(key, 1, 8).Draw(t, "keys") {
					if waiting[k] {
						continue // an attempt ends only once
					}
					waiting[k] = true
					add(t, r, record(k.Partition, k.Attempt), strings.Repeat("o", k.Partition), "")
					if model[k] == nil {
						model[k] = &item{}
					}
				}
			},
			"sync": func(t *rapid.T) {
				must(t, s.Sync())
				for _, it := range model {
					it.durable = true
				}
				clear(waiting)
			},
			"ack": func(t *rapid.T) {
				keys := rapid.SliceOfN(key, 1, 4).Draw(t, "keys")
				must(t, r.Ack(keys))
				for _, k := range keys {
					if it := model[k]; it != nil && it.durable {
						it.acked = true
					}
				}
			},
			"restart": func(t *rapid.T) {
				clean := rapid.Bool().Draw(t, "clean")
				if clean {
					must(t, s.Close())
				} else {
					crash(s)
				}
				for k, it := range model {
					if !it.durable {
						delete(model, k)
					}
				}
				reopen()
			},
			"lose the index": func(t *rapid.T) {
				crash(s)
				for k, it := range model {
					if !it.durable {
						delete(model, k)
					}
					it.acked = false // a crash may lose a mark, but never invents one
				}
				os.Remove(filepath.Join(r.dir, "index"))
				reopen()
			},
			"": func(t *rapid.T) {
				latest := map[int]uint32{}
				for k, it := range model {
					got, err := r.Record(k.Partition, k.Attempt)
					if !it.durable {
						if err == nil {
							t.Fatalf("%v is readable before it is durable", k)
						}
						continue
					}
					latest[k.Partition] = max(latest[k.Partition], k.Attempt)
					if err != nil || got.Message != record(k.Partition, k.Attempt).Message {
						t.Fatalf("%v: got %+v %v, want the appended record", k, got, err)
					}
					if it.acked && !got.Acked {
						t.Fatalf("%v: the ack is lost", k)
					}
					if log := readLog(t, r, k.Partition, k.Attempt, false); len(log) != k.Partition {
						t.Fatalf("%v: got a log of %d bytes, want its partition's number", k, len(log))
					}
				}
				for p, a := range latest {
					if got, err := r.Record(p, 0); err != nil || got.Attempt != a {
						t.Fatalf("latest of %d: got %d, want %d (%v)", p, got.Attempt, a, err)
					}
				}
				open := map[Key]bool{}
				must(t, s.Unacked(func(_ sheaf.RunID, rec Record) error {
					k := Key{rec.Partition, rec.Attempt}
					if open[k] {
						t.Fatalf("%v is listed twice", k)
					}
					open[k] = true
					return nil
				}))
				for k, it := range model {
					if it.durable && !it.acked && !open[k] {
						// Marks that were lost with the index appear only here.
						if got, _ := r.Record(k.Partition, k.Attempt); !got.Acked {
							t.Fatalf("%v is neither acked nor listed", k)
						}
					}
					if it.acked && open[k] {
						t.Fatalf("%v was acked and is listed", k)
					}
				}
				if d := s.Corruptions(); len(d) > 0 {
					t.Fatalf("got corruption %v, want none", d)
				}
			},
		})
		must(t, s.Close())
	})
}

// TestSyncThatFailsEndsTheStore checks that the store stops accepting writes after a failed sync, whether it syncs
// files or the file system.
func TestSyncThatFailsEndsTheStore(t *testing.T) {
	fail := errors.New("input/output error")
	failing := func(*os.File) error { return fail }
	for name, choose := range map[string]func(*syncer){
		"each file":       func(o *syncer) { o.perFileSystem = time.Hour },
		"the file system": func(o *syncer) { o.perFile = time.Hour },
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, t.TempDir())
			r := run(t, s)
			add(t, r, record(1, 1), "", "")
			must(t, s.Sync())
			choose(&s.syncer)
			s.fsync, s.syncer.syncfs = failing, failing
			add(t, r, record(2, 1), "", "")
			if err := s.Sync(); !errors.Is(err, ErrBroken) || !errors.Is(err, fail) {
				t.Fatalf("sync: got %v, want ErrBroken", err)
			}
			s.fsync, s.syncer.syncfs = dataSync, syncFileSystem
			if err := s.Sync(); !errors.Is(err, ErrBroken) {
				t.Errorf("the next sync: got %v, want ErrBroken", err)
			}
			if err := r.Append(record(3, 1), nil); !errors.Is(err, ErrBroken) {
				t.Errorf("append: got %v, want ErrBroken", err)
			}
			if _, err := r.Record(2, 1); sheaf.ClassOf(err) != sheaf.NotFound {
				t.Errorf("the record that was not synced is read: got %v, want not found", err)
			}
			if _, err := r.Record(1, 1); err != nil {
				t.Errorf("the record before it: got %v, want no error", err)
			}
			must(t, s.Close())
		})
	}
}

func TestOutputFiles(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	defer func() { must(t, s.Close()) }()
	r := run(t, s)
	for p := range 40 { // enough for both methods of syncing
		k := Key{p, 1}
		dirs, err := r.OutputDirs(k, []string{"a", "b"})
		must(t, err)
		for _, d := range dirs {
			must(t, os.MkdirAll(d.Host+"/sub", 0o755))
			must(t, os.WriteFile(d.Host+"/sub/f", []byte(d.Name+fmt.Sprint(p)), 0o644))
		}
		if p == 0 {
			must(t, os.Symlink("/etc/passwd", dirs[0].Host+"/out"))
			must(t, os.Symlink("sub/f", dirs[0].Host+"/in"))
			must(t, os.Symlink("/etc", filepath.Join(filepath.Dir(dirs[0].Host), "c")))
		}
		m := output.Manifest{Files: []sheaf.File{{Output: "a", Path: "sub/f"}, {Output: "b", Path: "sub/f"}}}
		rec := record(p, 1)
		rec.Manifest = m.Encode()
		if p != 39 {
			add(t, r, rec, "", "")
		}
		if p < 3 {
			must(t, s.Sync())
		}
	}
	must(t, s.Sync())
	read := func(k Key, name, path string) string {
		f, _, err := r.Open(k, name, path)
		if err != nil {
			return string(sheaf.ClassOf(err))
		}
		defer f.Close()
		var b bytes.Buffer
		_, err = b.ReadFrom(f)
		must(t, err)
		return b.String()
	}
	for _, c := range []struct {
		name, path string
		want       string
	}{
		{"a", "sub/f", "a0"}, {"b", "sub/f", "b0"}, {"a", "in", "a0"}, {"a", "out", "invalid"}, {"a", "../b/sub/f", "invalid"},
		{"a", "sub", "invalid"}, {"a", "gone", "not_found"}, {"..", "x", "invalid"},
		{"c", "passwd", "invalid"}, {"a", "sub/f/x", "invalid"},
	} {
		if got := read(Key{0, 1}, c.name, c.path); got != c.want {
			t.Errorf("%s/%s: got %q, want %q", c.name, c.path, got, c.want)
		}
	}
	var orphans []Key
	must(t, r.Orphans(func(k Key) error { orphans = append(orphans, k); return nil }))
	if fmt.Sprint(orphans) != "[{39 1}]" {
		t.Errorf("got orphans %v, want partition 39", orphans)
	}
	must(t, r.DeleteOutput(Key{0, 1}))
	must(t, r.DeleteOutput(Key{0, 1}))
	if got := read(Key{0, 1}, "a", "sub/f"); got != "not_found" {
		t.Errorf("after deletion: got %q, want not_found", got)
	}
	if _, err := r.Record(0, 1); err != nil {
		t.Errorf("the record was deleted with the output: %v", err)
	}
	dirs, err := r.OutputDirs(Key{1, 1}, []string{"a"})
	must(t, err)
	if list, _ := os.ReadDir(dirs[0].Host); len(list) != 0 {
		t.Errorf("second start: got %v, want an empty directory", list)
	}
}

func TestMergedManifest(t *testing.T) {
	s := open(t, t.TempDir())
	defer s.Close()
	r := run(t, s)
	if _, err := r.OpenMerged(1); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("before: got %v, want not found", err)
	}
	for _, commit := range []bool{false, true} {
		w, err := r.CreateMerged(1)
		must(t, err)
		_, err = w.Write([]byte("lines\n"))
		must(t, err)
		if commit {
			must(t, w.Commit())
		}
		must(t, w.Close())
		f, err := r.OpenMerged(1)
		if commit != (err == nil) {
			t.Fatalf("commit %v: got %v, want the manifest only after Commit", commit, err)
		}
		if err == nil {
			var b bytes.Buffer
			b.ReadFrom(f)
			f.Close()
			if b.String() != "lines\n" {
				t.Errorf("got %q, want the written lines", b.String())
			}
		}
	}
}
