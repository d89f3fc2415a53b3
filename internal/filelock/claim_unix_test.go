//go:build unix

package filelock

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
)

// TestClaim: on a file system without locks, a second run took the staging directory of a running one for a leftover, and deleted it.
func TestClaim(t *testing.T) {
	original := lock
	t.Cleanup(func() { lock = original })
	lock = func(*os.File, Mode, bool) error { return syscall.ENOLCK }
	host, _ := os.Hostname()
	const noSuchPID = 1 << 30
	for owner, want := range map[string]bool{
		"": true,
		fmt.Sprintf("%q %d %s false 0\n", host, os.Getpid(), hostTag()): runtime.GOOS == "linux", // its PID was used again
		fmt.Sprintf("%q %d\n", host, os.Getpid()):                       false,
		fmt.Sprintf("%q %d\n", host, noSuchPID):                         true,
		fmt.Sprintf("%q %d\n", "other", noSuchPID):                      false,
	} {
		path := filepath.Join(t.TempDir(), "lock")
		if err := os.WriteFile(path, []byte(owner), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, want := range []bool{want, false} { // afterwards, somebody owns it
			f, _ := os.OpenFile(path, os.O_RDWR, 0)
			c, err := Take(f)
			if err == nil {
				err = errors.Join(c.Sign(), c.Abandon())
			}
			if got := err == nil; got != want {
				t.Errorf("owner %q: got the lock: %t, want %t", owner, got, want)
			}
		}
	}
}
