package run

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/netfs/netfstest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestNetworkFileSystem runs the scripts of testdata/network. $DISK and $OTHER are two mounts of the directory $SERVER.
func TestNetworkFileSystem(t *testing.T) {
	needs.Root(t)
	t.Parallel()
	for name, options := range map[string]netfstest.Options{
		"clock-ahead":     {SkewSeconds: 100},
		"clock-behind":    {SkewSeconds: -100},
		"collect-cluster": {Caches: true},
		"collect-local":   {Caches: true},
		"edits":           {Caches: true},
		"hosts":           {},
		"pipeline":        {Caches: true},
		"quota":           {Caches: true},
		"write_only":      {WriteOnly: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := harness.TempDir(t)
			if err := os.Chown(server, nobody, nobody); err != nil {
				t.Fatal(err)
			}
			disk, other := options.MustMount(t, server, harness.TempDir(t)), options.MustMount(t, server, harness.TempDir(t))
			defer killProcesses(disk)
			env := []string{"SERVER=" + server, "DISK=" + disk, "OTHER=" + other}
			script, variant, _ := strings.Cut(name, "-")
			if variant == "cluster" {
				env = append(append(env, "ON=-on cluster -shared-fs"), startUsersAgent(t).Env()...)
			}
			runScript(t, filepath.Join("testdata/network", script+".txtar"), env...)
		})
	}
}

// startUsersAgent starts an agent as the user of the scripts.
func startUsersAgent(t *testing.T) *harness.Agent {
	a := harness.NewDev(t)
	a.Prepare = func(cmd *exec.Cmd) {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		if out, err := exec.Command("chown", "-R", "nobody", filepath.Dir(a.ConfigFile)).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	a.Start()
	return a
}
