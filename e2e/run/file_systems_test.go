package run

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// mountExFAT mounts $loop. The device is released with its mount.
const mountExFAT = "mount.exfat-fuse -o allow_other,umask=0 $loop disk; losetup -d $loop"

func TestExpiredTicket(t *testing.T) {
	needs.Root(t)
	t.Parallel()
	runScript(t, "testdata/expired_ticket.txtar")
}

// TestLoopbackIsDown: the command waited in silence.
func TestLoopbackIsDown(t *testing.T) {
	needs.Root(t)
	t.Parallel()
	cmd := exec.Command("timeout", "60", "unshare", "--net", harness.Binary, "run", "--", "true")
	cmd.Env = append(os.Environ(), "XDG_STATE_HOME="+harness.TempDir(t))
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 1 || !strings.Contains(string(out), "loopback interface is down") {
		t.Errorf("got %v and %q, want an error about the interface", cmd.ProcessState, out)
	}
}

// TestFileSystems runs each script of testdata/mounts with its file system at $DISK. It needs root.
func TestFileSystems(t *testing.T) {
	needs.Require(t, needs.CheckRoot(), needs.CheckPrograms("bindfs", "mkfs.ext4", "mkfs.exfat", "mount.exfat-fuse"))
	t.Parallel()
	mountCommands := map[string]string{
		// Inodes of 128 bytes have no space for nanoseconds.
		"whole_second_timestamps": "truncate -s 400M image; mkfs.ext4 -q -I 128 -O ^has_journal image; mount -o loop image disk",
		"open_deleted_files":      "mkdir server; bindfs server disk",
		"ignores_case":            "truncate -s 16M image; mkfs.exfat image; loop=$(losetup -f --show image); " + mountExFAT,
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
	run("mkdir disk; " + mountCommand + "; [ $(stat -c %a disk) = 777 ] || chmod 1777 disk")
	t.Cleanup(func() { run("umount --lazy disk") })
	return filepath.Join(dir, "disk")
}
