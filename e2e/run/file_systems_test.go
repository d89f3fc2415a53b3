//go:build !quick

package run

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/e2e/harness"
)

func init() {
	tools = append(tools, "bindfs", "mkfs.ext4")
}

// TestFileSystems runs each script of testdata/mounts with its file system at $DISK. It needs root.
func TestFileSystems(t *testing.T) {
	t.Parallel()
	mountCommands := map[string]string{
		// Inodes of 128 bytes have no space for nanoseconds.
		"whole_second_timestamps": "truncate -s 400M image; mkfs.ext4 -q -I 128 -O ^has_journal image; mount -o loop image disk",
		"open_deleted_files":      "mkdir server; bindfs server disk",
		"full_state_directory":    "mount -t tmpfs -o size=20m none disk",
		"small_state_directory":   "mount -t tmpfs -o size=60m none disk",
	}
	for name, mountCommand := range mountCommands {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runScript(t, filepath.Join("testdata/mounts", name+".txtar"), "DISK="+mount(t, mountCommand))
		})
	}
}

// mount runs a shell command that mounts a file system at ./disk, and returns that path.
func mount(t *testing.T, mountCommand string) string {
	t.Helper()
	dir := harness.TempDir(t)
	run := func(script string) {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	run("mkdir disk; " + mountCommand + "; chmod 1777 disk")
	t.Cleanup(func() { run("umount --lazy disk") })
	return filepath.Join(dir, "disk")
}
