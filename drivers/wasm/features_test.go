package wasm

import (
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/schema"
)

func FuzzCheckFeatures(f *testing.F) {
	f.Add(guest{exit: true, imports: []wasmImport{{"env", "memory", 2}}, memory: [2]byte{1, 2}}.bytes())
	f.Fuzz(func(t *testing.T, code []byte) {
		if fault := checkFeatures(code); fault != nil && fault.hint == "" {
			t.Errorf("got %q without advice", fault.msg)
		}
	})
}

// TestSleepUntil: Python's time.sleep() failed with ENOTSUP.
func TestSleepUntil(t *testing.T) {
	s := newFixture(t, Options{})
	// It exits with the error of poll_oneoff(0, 64, 1, 128), whose subscription is its data.
	sleeper := guest{exit: true, imports: []wasmImport{{"wasi_snapshot_preview1", "poll_oneoff", 0}}, memory: [2]byte{1, 1},
		body: []byte{0x41, 0, 0x41, 0xc0, 0, 0x41, 1, 0x41, 0x80, 1, 0x10, 1, 0x10, 0}}
	for _, deadline := range []time.Time{time.Now().Add(time.Second), time.Unix(1, 0)} {
		subscription := make([]byte, subscriptionBytes)
		binary.LittleEndian.PutUint64(subscription[timeOffset:], uint64(deadline.UnixNano()))
		subscription[flagOffset] = absoluteFlag
		sleeper.data = string(subscription)
		if x := s.Run(s.start(sleeper.bytes())).Exited; x.ExitCode != 0 || time.Now().Before(deadline) {
			t.Errorf("got %v at %v, want the exit code 0 after %v", x, time.Now(), deadline)
		}
	}
}

// TestLastPage: a module that had grown to 4 GiB trapped at every access.
func TestLastPage(t *testing.T) {
	s := newFixture(t, Options{})
	// memory.grow(65535), and then a load.
	start := s.start(guest{memory: [2]byte{1, 0}, body: []byte{0x41, 0xff, 0xff, 3, 0x40, 0, 0x1a, 0x41, 0, 0x28, 2, 0, 0x1a}}.bytes())
	start.MemoryBytes = 8 << 30
	if x := s.Run(start).Exited; x.ExitCode != 0 {
		t.Errorf("got %v, want the growth to fail, and the load to work", x)
	}
}

// TestUserCache: each local run compiled its module anew.
func TestUserCache(t *testing.T) {
	cache, module := t.TempDir(), writeFile(t, "m.wasm", exitModule)
	t.Setenv(schema.ModuleCacheVariable, cache)
	// run prepares the module as a new command does, and returns the files of the cache.
	run := func() (names []string, files []fs.FileInfo) {
		if _, err := prepare(t, newDriver(t, Options{}), newState(t), module); err != nil {
			t.Fatal(err)
		}
		names, _ = filepath.Glob(cache + "/*/*/*")
		for _, name := range names {
			info, _ := os.Stat(name)
			files = append(files, info)
		}
		return names, files
	}
	names, first := run()
	isSame := func(a, b fs.FileInfo) bool { return a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() }
	if _, second := run(); len(first) != 1 || !slices.EqualFunc(first, second, isSame) {
		t.Fatalf("got %v and then %v, want one unchanged file", first, second)
	}
	if err := os.Truncate(names[0], first[0].Size()/2); err != nil {
		t.Fatal(err)
	}
	if _, third := run(); len(third) != 1 || third[0].Size() != first[0].Size() {
		t.Errorf("got %v, want the corrupt file replaced", third)
	}
}
