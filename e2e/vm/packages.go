package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const (
	module   = harness.Module + "/"
	programs = "/usr/local/lib/sheaf-test-programs" // in the machine
)

// testPrograms are the programs that tests compile: the machine has no Go.
var testPrograms = []struct{ pkg, goos, goarch string }{
	{module + "drivers/drivertest/program", "linux", "amd64"},
	{module + "drivers/drivertest/program", "linux", "386"},
	{module + "drivers/drivertest/program", "wasip1", "wasm"},
	{module + "drivers/wasm/testdata/probe", "wasip1", "wasm"},
}

// Test runs the tests of a package of this repository, such as "drivers/exec", in a unit of systemd with a
// delegated cgroup, as the agent has. It copies their output to out and returns their exit code. Flags have their long names: -test.run.
func (m *Machine) Test(ctx context.Context, out io.Writer, properties []string, pkg string, flags ...string) (int, error) {
	work, err := os.MkdirTemp("", "sheaf-vm-test-")
	if err != nil {
		return 0, err
	}
	defer func() { _ = os.RemoveAll(work) }()
	binary := filepath.Join(work, "tests")
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-trimpath", "-tags", "hashicorpmetrics,vm", "-ldflags=-s -w", "-o", binary,
		module+pkg)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if output, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("build the tests of %s: %w\n%s", pkg, err, output)
	}
	if !strings.HasPrefix(pkg, "e2e/") { // those need only the agent
		if err := m.copyPrograms(work); err != nil {
			return 0, err
		}
	}
	dir := path.Join("/src", pkg)
	inMachine := path.Join(dir, path.Base(pkg)+".test")
	if err := m.Copy(binary, inMachine); err != nil {
		return 0, err
	}
	if err := m.copyTestdata(ctx, pkg, dir); err != nil {
		return 0, err
	}
	properties = append([]string{"Delegate=yes", "WorkingDirectory=" + dir, "Environment=" + drivertest.ProgramsVariable + "=" + programs},
		properties...)
	return m.RunUnit(out, properties, append([]string{"/bin/sh", "-c", enterLeaf, "sh", inMachine}, flags...)...)
}

// enterLeaf moves a program to the group in which the agent runs: drivers find their groups by it. It writes 0 for the
// shell's own ID, because systemd replaces two dollar signs by one.
const enterLeaf = `unit=/sys/fs/cgroup$(cut -d : -f 3 /proc/self/cgroup)
mkdir "$unit/sheaf-agent" && echo 0 >"$unit/sheaf-agent/cgroup.procs" && exec "$@"`

// copyPrograms builds and copies the programs of the tests once.
func (m *Machine) copyPrograms(work string) error {
	if m.hasPrograms {
		return nil
	}
	for _, p := range testPrograms {
		out := filepath.Join(work, "program")
		if err := harness.Build(out, p.pkg, "GOOS="+p.goos, "GOARCH="+p.goarch); err != nil {
			return err
		}
		if err := m.Copy(out, path.Join(programs, p.goos+"-"+p.goarch, path.Base(p.pkg))); err != nil {
			return err
		}
	}
	m.hasPrograms = true
	return nil
}

func (m *Machine) copyTestdata(ctx context.Context, pkg, dir string) error {
	source, err := exec.CommandContext(ctx, "go", "list", "-f", "{{.Dir}}", module+pkg).Output()
	if err != nil {
		return fmt.Errorf("go list %s: %w", pkg, err)
	}
	testdata := filepath.Join(strings.TrimSpace(string(source)), "testdata")
	if _, err := os.Stat(testdata); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return m.CopyDir(ctx, testdata, path.Join(dir, "testdata"))
}
