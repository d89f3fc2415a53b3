package cgroup

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestOwnerInContainer: agents with the same data directory in different containers shared a cgroup, and blocked each other.
func TestOwnerInContainer(t *testing.T) {
	const childEnv = "SHEAF_TEST_PRINT_OWNER"
	own := Owner("exec", "/var/lib/sheaf")
	if os.Getenv(childEnv) != "" {
		fmt.Println(own)
		return
	}
	needs.Root(t)
	for flags, wantSame := range map[uintptr]bool{0: true, syscall.CLONE_NEWNS: true, syscall.CLONE_NEWPID: false} {
		cmd := exec.Command(os.Args[0], "-test.run=^TestOwnerInContainer$")
		cmd.Env, cmd.SysProcAttr = append(os.Environ(), childEnv+"=1"), &syscall.SysProcAttr{Cloneflags: flags}
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Contains(string(out), own) != wantSame {
			t.Errorf("clone flags %#x: got %q, %v, want the owner %s: %v", flags, out, err, own, wantSame)
		}
	}
}
