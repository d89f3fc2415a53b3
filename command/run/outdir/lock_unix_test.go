//go:build unix

package outdir

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestClaim: on a file system without locks, a second run took the staging directory of a running one for a leftover, and deleted it.
func TestClaim(t *testing.T) {
	host, _ := os.Hostname()
	const noSuchPID = 1 << 30
	for owner, want := range map[string]bool{
		"": true,
		fmt.Sprintf("%q %d\n", host, os.Getpid()):  false,
		fmt.Sprintf("%q %d\n", host, noSuchPID):    true,
		fmt.Sprintf("%q %d\n", "other", noSuchPID): false,
	} {
		path := filepath.Join(t.TempDir(), lockName)
		if err := os.WriteFile(path, []byte(owner), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, want := range []bool{want, false} { // afterwards, somebody owns it
			f, err := os.OpenFile(path, os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			if got := claim(f); got != want {
				t.Errorf("owner %q: got %t, want %t", owner, got, want)
			}
			f.Close()
		}
	}
}
