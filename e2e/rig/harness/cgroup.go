package harness

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// cgroupRoot is the root of the unified cgroup tree. On machines with controllers in cgroup v1, it is mounted next to
// them. Every cgroup in it can be frozen and killed.
var cgroupRoot = func() string {
	if _, err := os.Stat("/sys/fs/cgroup/unified/cgroup.procs"); err == nil {
		return "/sys/fs/cgroup/unified"
	}
	return "/sys/fs/cgroup"
}()

// cgroup contains all processes of a machine, except containers, which belong to the runtime.
type cgroup struct {
	t    testing.TB
	path string
}

func newCgroup(t testing.TB, name string) cgroup {
	t.Helper()
	g := cgroup{t: t, path: filepath.Join(cgroupRoot, name)}
	if err := os.Mkdir(g.path, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := removeCgroup(g.path); err != nil {
			t.Error(err)
		}
	})
	return g
}

func (g cgroup) write(file, value string) {
	g.t.Helper()
	if err := os.WriteFile(filepath.Join(g.path, file), []byte(value), 0o644); err != nil {
		g.t.Fatal(err)
	}
}

// Freeze stops all processes of the machine, and waits until none of them runs.
func (g cgroup) Freeze() {
	g.t.Helper()
	g.write("cgroup.freeze", "1")
	if !Eventually(Timeout, func() bool {
		b, err := os.ReadFile(filepath.Join(g.path, "cgroup.events"))
		return err == nil && bytes.Contains(b, []byte("frozen 1"))
	}) {
		inconclusive.Fatalf(g.t, "%s is not frozen after %s", g.path, Timeout)
	}
}

// Thaw lets frozen processes continue.
func (g cgroup) Thaw() {
	g.t.Helper()
	g.write("cgroup.freeze", "0")
}

// removeCgroup kills the processes in a cgroup, and removes it with its children.
func removeCgroup(path string) error {
	_ = os.WriteFile(filepath.Join(path, "cgroup.kill"), []byte("1"), 0o644)
	children, _ := filepath.Glob(filepath.Join(path, "*", "cgroup.procs"))
	for _, b := range children {
		if err := removeCgroup(filepath.Dir(b)); err != nil {
			return err
		}
	}
	var err error
	// Killed processes leave the cgroup once their parent has waited for them.
	if !Eventually(Timeout, func() bool {
		err = os.Remove(path)
		return err == nil || errors.Is(err, os.ErrNotExist)
	}) {
		return fmt.Errorf("remove the cgroup: %w", err)
	}
	return nil
}

// KillAll kills all processes of the machine, if there are any.
func (g cgroup) KillAll() {
	g.t.Helper()
	g.write("cgroup.kill", "1")
}
