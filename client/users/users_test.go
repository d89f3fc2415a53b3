package users

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestIDsAreNeverReused(t *testing.T) {
	path, ids := filepath.Join(t.TempDir(), "users.json"), map[string]uint32{}
	// Each call is a restart.
	id := func(r Range, namespace string) (uint32, error) {
		table, err := Open(path, r)
		if err != nil {
			t.Fatal(err)
		}
		return table.ID(namespace)
	}
	small, owners := Range{300000, 300002}, map[uint32]string{}
	for _, namespace := range []string{"a", "b", "c", "b", "a"} {
		got, err := id(small, namespace)
		if err != nil || got < small.First || got > small.Last || ids[namespace] != 0 && ids[namespace] != got ||
			owners[got] != "" && owners[got] != namespace {
			t.Fatalf("%s: got %d, %v after %v, want an ID of its own", namespace, got, err, ids)
		}
		ids[namespace], owners[got] = got, namespace
	}
	if got, err := id(small, "d"); err == nil || !strings.Contains(err.Error(), "no user ID is left") {
		t.Errorf("got %d, %v from a full range, want an error", got, err)
	}
	if got, err := id(Range{400000, 400000}, "a"); got != 400000 || err != nil {
		t.Errorf("got %d, %v from another range, want 400000", got, err)
	}
	if got, err := id(Range{300000, 300003}, "d"); got != 300003 || err != nil {
		t.Errorf("got %d, %v from a wider range, want the one that was never used", got, err)
	}
	if got, err := id(Range{65534, 65534}, "e"); err == nil {
		t.Errorf("got %d, want no ID of an account", got)
	}
}

func TestCorruptTable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.json")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path, Range{300000, 300002}); err == nil {
		t.Error("got an empty table, want an error")
	}
}
