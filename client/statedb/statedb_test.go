package statedb

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

func mustOpen(t *testing.T, path string) *DB {
	t.Helper()
	corruption, f, err := Open(path)
	if err != nil || corruption != nil {
		t.Fatal(err, corruption)
	}
	return f
}

// TestSurvivesReopening: saved executions that were not removed are there again, complete.
func TestSurvivesReopening(t *testing.T) {
	path := filepath.Join(t.TempDir(), "client.db")
	f := mustOpen(t, path)
	one := Execution{
		Run: "r", Partition: 3, Attempt: 2, Generation: 1, Driver: "containerd", State: []byte{1, 2, 255},
		Start: Start{Started: time.Unix(1_800_000_000, 5).UTC()}, Outputs: []output.Dir{{Name: "o", Host: "/h", Target: "/out"}},
	}
	two := Execution{Run: "r", Partition: 4, Attempt: 1, Driver: "containerd"}
	if err := f.Save([]Execution{one, two}, map[sheaf.RunID][]byte{"r": []byte("spec"), "s": []byte("old")}); err != nil {
		t.Fatal(err)
	}
	if err := f.Remove([]string{"r.4.1", "not.there.1"}); err != nil {
		t.Fatal(err)
	}
	for _, id := range []sheaf.RunID{"s", "unknown"} {
		if err := f.RemoveRun(id); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.SetValue("node_id", "n1"); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}

	f = mustOpen(t, path)
	defer f.Close()
	list, specs, err := f.Load()
	if err != nil {
		t.Fatal(err)
	}
	if len(list) != 1 || !reflect.DeepEqual(list[0], one) {
		t.Errorf("got %+v, want only %+v", list, one)
	}
	if len(specs) != 1 || string(specs["r"]) != "spec" {
		t.Errorf("got specs %q, want only that of r", specs)
	}
	if v, err := f.Value("node_id"); v != "n1" || err != nil {
		t.Errorf("got node_id %q, %v, want n1", v, err)
	}
	if v, err := f.Value("none"); v != "" || err != nil {
		t.Errorf("unset value: got %q, %v, want none", v, err)
	}
}

// TestCorruptFileIsMovedAside: a client starts despite a corrupt state database, and keeps the file for inspection.
func TestCorruptFileIsMovedAside(t *testing.T) {
	path := filepath.Join(t.TempDir(), "client.db")
	f := mustOpen(t, path)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range b[:8192] {
		b[i] ^= 0x55
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	corruption, f, err := Open(path)
	if err != nil || corruption == nil {
		t.Fatalf("got error %v and corruption %v, want only corruption", err, corruption)
	}
	defer f.Close()
	if _, err := os.Stat(path + ".damaged"); err != nil {
		t.Error(err)
	}
}

func TestSecondProcessIsRejected(t *testing.T) {
	path := filepath.Join(t.TempDir(), "client.db")
	defer mustOpen(t, path).Close()
	if _, _, err := Open(path); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("second Open: got %v, want a conflict", err)
	}
}

// TestNewerVersion: the file of a newer version is rejected and stays the same, byte for byte.
func TestNewerVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "client.db")
	_, f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.SetValue("format", "2"); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	corruption, _, err := Open(path)
	if corruption != nil || sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), "newer version") {
		t.Errorf("got corruption %v and error %v, want a conflict about the version", corruption, err)
	}
	if after, err := os.ReadFile(path); err != nil || !bytes.Equal(before, after) {
		t.Errorf("got a changed file (%v), want it untouched", err)
	}
}

// TestTemporary: a state database in memory works like one on disk, also when it grows beyond its first pages.
func TestTemporary(t *testing.T) {
	f, err := OpenTemporary()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	spec := bytes.Repeat([]byte("x"), 1<<20)
	for _, id := range []sheaf.RunID{"r", "s", "t"} {
		if err := f.Save([]Execution{{Run: id, Partition: 1, Attempt: 1, Driver: "exec"}}, map[sheaf.RunID][]byte{id: spec}); err != nil {
			t.Fatal(err)
		}
	}
	list, specs, err := f.Load()
	if err != nil || len(list) != 3 || len(specs) != 3 || !bytes.Equal(specs["t"], spec) {
		t.Errorf("got %d executions and %d runs (%v), want 3 of each", len(list), len(specs), err)
	}
}
