package operations

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// prefix begins the names of the cgroups of these tests. The PID of the test follows, so that concurrent tests do not
// collide and a later one recognizes the leftovers of a killed one.
const prefix = "sheaf-site-"

// cgroupMounts returns the mount points of the kernel's cgroup trees, v1 and v2.
func cgroupMounts() (mounts []string, err error) {
	f, err := os.Open("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		before, after, _ := strings.Cut(lines.Text(), " - ")
		if left := strings.Fields(before); strings.HasPrefix(after, "cgroup") && len(left) > 4 {
			mounts = append(mounts, left[4])
		}
	}
	return mounts, nil
}

// newGroups creates in every tree a cgroup for the site, with one for each machine in it. It returns the name of the
// site's group and the trees.
func newGroups(t testing.TB, machines []machine) (site string, mounts []string) {
	t.Helper()
	mounts, err := cgroupMounts()
	if err != nil || len(mounts) == 0 {
		t.Fatalf("find the cgroup trees: %v %v", mounts, err)
	}
	site = prefix + strconv.Itoa(os.Getpid())
	t.Cleanup(func() {
		for _, dir := range groups(os.Getpid()) {
			if err := removeGroup(dir); err != nil {
				t.Error(err)
			}
		}
	})
	for _, mount := range mounts {
		for _, dir := range append([]string{site}, machineGroups(site, machines)...) {
			if err := newGroup(filepath.Join(mount, dir)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return site, mounts
}

func machineGroups(site string, machines []machine) (dirs []string) {
	for _, m := range machines {
		dirs = append(dirs, filepath.Join(site, m.name))
	}
	return dirs
}

// newGroup creates a usable group: in v1, new cpuset groups have no CPUs, and in v2, a group has only the controllers
// that its parent enables.
func newGroup(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for _, file := range []string{"cpuset.cpus", "cpuset.mems"} {
		content, err := os.ReadFile(filepath.Join(dir, "..", file))
		if _, ours := os.Stat(filepath.Join(dir, "cgroup.clone_children")); err != nil || ours != nil {
			continue
		}
		if err := os.WriteFile(filepath.Join(dir, file), content, 0); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, "cgroup.clone_children"), []byte("1"), 0); err != nil {
			return err
		}
	}
	controllers, _ := os.ReadFile(filepath.Join(dir, "..", "cgroup.controllers")) // only v2 has this file
	for c := range strings.FieldsSeq(string(controllers)) {
		if err := os.WriteFile(filepath.Join(dir, "..", "cgroup.subtree_control"), []byte("+"+c), 0); err != nil {
			return fmt.Errorf("hand down %s to %s: %w", c, dir, err)
		}
	}
	return nil
}

// groups returns the groups of the sites that a process created, in all trees.
func groups(pid int) (dirs []string) {
	mounts, _ := cgroupMounts()
	for _, mount := range mounts {
		if dir := filepath.Join(mount, prefix+strconv.Itoa(pid)); exists(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// sweep removes the cgroups left by killed test processes; their machines ended with them.
func sweep() error {
	mounts, err := cgroupMounts()
	for _, mount := range mounts {
		dirs, _ := filepath.Glob(filepath.Join(mount, prefix+"*"))
		for _, dir := range dirs {
			pid, parseErr := strconv.Atoi(strings.TrimPrefix(filepath.Base(dir), prefix))
			if parseErr == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
				err = errors.Join(err, removeGroup(dir))
			}
		}
	}
	return err
}

// removeGroup removes a group and its subgroups. Ended processes leave it once their parent has waited for them.
func removeGroup(dir string) error {
	var err error
	if harness.Eventually(harness.Timeout, func() bool { err = removeDirs(dir); return err == nil }) {
		return nil
	}
	return fmt.Errorf("remove the cgroup: %w", err)
}

func removeDirs(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeDirs(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return os.Remove(dir)
}
