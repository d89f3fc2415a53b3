package netfs

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/internal/netfs/netfstest"
)

func TestSyncReportsFullQuota(t *testing.T) {
	client := netfstest.Options{}.MustMount(t, t.TempDir(), t.TempDir())
	for name, want := range map[string]error{"a.txt": nil, "a.full": syscall.EDQUOT} {
		root := filepath.Join(client, name+".d")
		if err := os.MkdirAll(filepath.Join(root, "sub"), 0o700); err != nil {
			t.Fatal(err)
		}
		f, err := os.Create(filepath.Join(root, "sub", name))
		if err != nil {
			t.Fatal(err)
		}
		for call, got := range map[string]error{"Sync": Sync(f), "SyncFiles": SyncFiles([]string{f.Name()}), "SyncTree": SyncTree(root)} {
			if !errors.Is(got, want) {
				t.Errorf("%s of %s: got %v, want %v", call, name, got, want)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
