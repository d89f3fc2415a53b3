package exec_test

import (
	"bytes"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestMountsStayInTheTask runs in mount namespaces whose root is shared, as under systemd, and private, as in
// containers. Mounts of a task never appear on the host, and those of the host appear in later tasks.
func TestMountsStayInTheTask(t *testing.T) {
	needs.Root(t)
	const variable = "SHEAF_TEST_OWN_MOUNTS"
	if os.Getenv(variable) == "" {
		for _, root := range []string{"shared", "private"} {
			cmd := osexec.Command("unshare", "--mount", "--propagation", root, os.Args[0], "-test.run", "^"+t.Name()+"$")
			cmd.Env = append(os.Environ(), variable+"=1")
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", root, err, out)
			}
		}
		return
	}
	in, out := t.TempDir(), t.TempDir()
	if err := os.Mkdir(filepath.Join(in, "a"), 0o755); err != nil {
		t.Fatal(err)
	}
	s := open(t)
	full := shell(t, "r.0.1", "mkdir /out/b && for d in /in/a /out/b /mnt /tmp; do mount -t tmpfs by-the-task $d || exit 1; done")
	full.Mounts = []*driverpb.Mount{{Source: in, Target: "/in", ReadOnly: true}, {Source: out, Target: "/out"}}
	// Without mounts of its own, and again: no mount is left from the first.
	const plain = "! grep by-the-task /proc/self/mountinfo && mount -t tmpfs by-the-task /mnt"
	for _, start := range []*driverpb.Start{full, shell(t, "r.1.1", plain), shell(t, "r.2.1", plain), shell(t, "r.3.1", "true")} {
		if r := s.Run(start); r.Exited.GetExitCode() != 0 {
			t.Errorf("got %v, stdout %q, stderr %q, want exit code 0", r.Exited, r.Stdout, r.Stderr)
		}
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(mounts, []byte("by-the-task")) {
		t.Errorf("want the host's mounts unchanged, got\n%s", mounts)
	}
	s.Start(shell(t, "r.5.1", "echo ready; exec sleep 1000"))
	s.Printed("r.5.1", "ready")
	if err := unix.Mount("by-the-host", in, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.Unmount(in, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	}()
	for _, id := range []string{"r.6.1", "r.7.1"} {
		if x := s.Run(shell(t, id, "grep by-the-host /proc/self/mountinfo")).Exited; x.GetExitCode() != 0 {
			t.Errorf("got %v, want the task to see the host's new mount", x)
		}
		s.Stop("r.5.1", "SIGKILL", 0) // the next one might get its view, which is older than the mount
		s.Wait("r.5.1")
	}
}

// TestCachedViews: executions with the same input directory share a view. Each has its own output there, and none finds the
// mounts as another has changed them.
func TestCachedViews(t *testing.T) {
	needs.Root(t)
	s, in := open(t), filepath.Join(t.TempDir(), "in")
	for i, after := range []string{"true", "true", "mount -o remount,bind,rw /in", "umount /out", "mount -t tmpfs x /in", `rm -r "$IN"`,
		`rm -r "$OUT"`, "true", "true"} {
		name, out := strconv.Itoa(i), t.TempDir()
		if err := os.MkdirAll(filepath.Join(in, name), 0o755); err != nil {
			t.Fatal(err)
		}
		start := shell(t, "r."+name+".1",
			`[ -d /in/`+name+` ] && ! touch /in/x && [ -z "$(ls /out)" ] && touch /out/y && [ -e "$OUT/y" ] && `+after)
		start.Env = append(start.Env, "IN="+in, "OUT="+out)
		start.Mounts = []*driverpb.Mount{{Source: in, Target: "/in", ReadOnly: true}, {Source: out, Target: "/out"}}
		if r := s.Run(start); r.Exited.GetExitCode() != 0 {
			t.Errorf("execution %d: got %v with stderr %q, want exit code 0", i, r.Exited, r.Stderr)
		}
	}
}
