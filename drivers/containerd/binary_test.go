package containerd_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
)

// TestAgentInPod: containerd does not see the agent's program, as with an agent in a pod and the node's containerd. Kept
// containers start nevertheless.
func TestAgentInPod(t *testing.T) {
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	program, err := exec.LookPath("containerd")
	if err != nil {
		t.Fatal(err)
	}
	// A containerd with a mount namespace of its own, in which another file system hides the program's directory.
	bin := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\nexec unshare -m sh -c 'mount -t tmpfs none %q && exec %q \"$@\"' containerd \"$@\"\n",
		filepath.Dir(executable), program)
	if err := os.WriteFile(filepath.Join(bin, "containerd"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	private, err := containerdtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := private.Stop(); err != nil {
			t.Error(err)
		}
	})
	t.Setenv(containerd.AddressVariable, private.Address)
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	wantExit(t, n.session.Run(n.pooled("exit 3")), 3)
}
