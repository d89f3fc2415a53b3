package harness

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Namespaces, cgroups and mounts outlive a test that is killed. Their names therefore contain the test's PID, which also lets
// tests run concurrently, and a second process, the janitor, removes them once the test has exited.

// prefix begins the names of all namespaces, cgroups and directories. The PID of the test follows.
const prefix = "sheaf-"

// janitorEnv is the environment variable that makes a test binary clean up after the process with this PID.
const janitorEnv = "SHEAF_TEST_CLEANS_UP_AFTER"

// startJanitor starts the janitor. stop has it clean up now, and returns an error if the tests leaked anything.
func startJanitor() (stop func() error, err error) {
	if err := sweep(); err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), janitorEnv+"="+strconv.Itoa(os.Getpid()))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C does not reach it
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the janitor: %w", err)
	}
	return func() (err error) {
		for _, r := range resources() {
			if leaked := r.ownedBy(os.Getpid()); len(leaked) > 0 {
				err = errors.Join(err, fmt.Errorf("the tests did not remove %s", strings.Join(leaked, ", ")))
			}
		}
		stdin.Close()
		return errors.Join(err, cmd.Wait())
	}, nil
}

// runJanitor waits until the test with this PID closes the other end of stdin, and removes everything that it created.
func runJanitor(testPID string) (exitCode int) {
	_, _ = io.Copy(io.Discard, os.Stdin)
	pid, err := strconv.Atoi(testPID)
	if err != nil || removeResources(pid) != nil {
		return 1
	}
	return 0
}

// resource is a kind of thing that tests create, each as an entry of one directory.
type resource struct {
	dir    string
	remove func(path string) error
}

// resources lists cgroups first: removing them kills the processes.
func resources() []resource {
	return []resource{{cgroupRoot, removeCgroup}, {netnsDir, removeNamespace}, {os.TempDir(), unmountAndRemove}}
}

func (r resource) ownedBy(pid int) []string {
	paths, _ := filepath.Glob(filepath.Join(r.dir, fmt.Sprintf("%s%d-*", prefix, pid)))
	return paths
}

func removeResources(pid int) (err error) {
	for _, r := range resources() {
		for _, path := range r.ownedBy(pid) {
			err = errors.Join(err, r.remove(path))
		}
	}
	return err
}

// unmountAndRemove removes a directory after unmounting everything below it.
func unmountAndRemove(path string) error {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSpace(string(mounts)), "\n")
	for _, line := range slices.Backward(lines) { // the latest first
		if mountPoint := strings.Fields(line)[1]; strings.HasPrefix(mountPoint, path+"/") {
			err = errors.Join(err, syscall.Unmount(mountPoint, syscall.MNT_DETACH))
		}
	}
	return errors.Join(err, os.RemoveAll(path))
}

// sweep removes what killed tests left, if their janitor was killed as well. This process has not created anything yet, so
// anything with its PID belongs to an earlier one.
func sweep() error {
	var errs []error
	seen := map[int]bool{}
	for _, r := range resources() {
		paths, _ := filepath.Glob(filepath.Join(r.dir, prefix+"[0-9]*-*"))
		for _, path := range paths {
			digits, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(path), prefix), "-")
			pid, err := strconv.Atoi(digits)
			if err != nil || seen[pid] {
				continue
			}
			seen[pid] = true
			if pid == os.Getpid() || errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
				errs = append(errs, removeResources(pid))
			}
		}
	}
	return errors.Join(errs...)
}
