package filelock

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/internal/netfs/netfstest"
)

// TestMaySweep: each starting client deleted the live directories of other hosts.
func TestMaySweep(t *testing.T) {
	local := t.TempDir()
	shared := netfstest.Options{}.MustMount(t, local, t.TempDir())
	own, _ := MkdirTemp(shared, "kind")
	for _, c := range []struct {
		path string
		age  time.Duration
		want bool
	}{
		{own, 0, true},
		{local + "/kind-1", 0, true},
		{shared + "/kind-1", 0, false}, // of 0.6.0, on any host
		{local + "/kind.other-1", 0, false},
		{shared + "/kind.other-1", maxSilence - time.Hour, false},
		{shared + "/kind.other-1", maxSilence + time.Hour, true},
		{shared + "/kind-notes", maxSilence + time.Hour, false},
	} {
		if err := errors.Join(os.MkdirAll(c.path, 0o700), os.Chtimes(c.path, time.Time{}, time.Now().Add(-c.age))); err != nil {
			t.Fatal(err)
		}
		if got := MaySweep(c.path, "kind"); got != c.want {
			t.Errorf("%s after %s: got %t, want %t", c.path, c.age, got, c.want)
		}
	}
	synctest.Test(t, func(*testing.T) {
		defer KeepAlive(local + "/kind.other-1")()
		time.Sleep(2 * lifeInterval)
	})
	if MaySweep(shared+"/kind.other-1", "kind") {
		t.Error("after a sign of life: got true, want false")
	}
}

// TestAwaitTurn: appends from two machines overwrote each other.
func TestAwaitTurn(t *testing.T) {
	server := t.TempDir()
	mount := func() string { return filepath.Join(netfstest.Options{}.MustMount(t, server, t.TempDir()), "ledger") }
	first, second := mount(), mount()
	synctest.Test(t, func(t *testing.T) {
		for held, want := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: maxTurn} {
			start := time.Now()
			time.AfterFunc(held, AwaitTurn(first))
			AwaitTurn(second)()
			if got := time.Since(start).Round(time.Second); got != want {
				t.Errorf("behind a turn of %s: got a wait of %s, want %s", held, got, want)
			}
		}
	})
}
