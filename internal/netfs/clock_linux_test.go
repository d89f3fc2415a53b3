package netfs

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/netfs/netfstest"
)

// TestClockSkew: a new file has the present time, whether the server's clock or this machine's is the reference.
func TestClockSkew(t *testing.T) {
	for name, c := range map[string]struct {
		skew         time.Duration
		isWorkingDir bool
	}{
		"ahead":             {time.Hour, false},
		"behind":            {-time.Hour, false},
		"working directory": {time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			client := netfstest.Options{SkewSeconds: int64(c.skew.Seconds())}.MustMount(t, t.TempDir(), t.TempDir())
			local := t.TempDir()
			t.Cleanup(func() { clocks.Store(nil) }) // the next mount may get the same device number
			workingDir, wantLead := local, time.Duration(0)
			if c.isWorkingDir {
				workingDir, wantLead = client, c.skew
			}
			t.Chdir(workingDir)
			if !Measure(client) {
				t.Fatal("got an unknown clock, want it measured")
			}
			check := func(what string, converted int64) {
				if got := time.Until(time.Unix(0, converted)).Round(time.Minute); got != wantLead {
					t.Errorf("%s: got a lead of %v, want %v", what, got, wantLead)
				}
			}
			check("Now", Now())
			for what, dir := range map[string]string{"file on the server": client, "local file": local} {
				path := filepath.Join(dir, "new")
				if err := os.WriteFile(path, []byte("x"), 0o600); err != nil {
					t.Fatal(err)
				}
				info, err := os.Stat(path)
				if err != nil {
					t.Fatal(err)
				}
				check(what, ModTime(info))
			}
		})
	}
}
