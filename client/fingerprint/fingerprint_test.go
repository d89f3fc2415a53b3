package fingerprint

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

func TestCPU(t *testing.T) {
	two := []procfs.CPUInfo{{CPUMHz: 2400.5}, {CPUMHz: 2400.5}}
	for _, tc := range []struct {
		name    string
		cpuinfo []procfs.CPUInfo
		maxKHz  []byte
		n, want int
	}{
		{"maximum frequency", two, []byte("3000000\n"), 2, 6000},
		{"current frequency", two, nil, 2, 4801},
		{"fewer processors than the machine has", two, nil, 1, 2400},
		{"one without a frequency", two, nil, 3, 4801 + fallbackMHz},
		{"no frequencies", nil, []byte("nonsense"), 2, 2 * fallbackMHz},
	} {
		if got := cpuMHz(tc.cpuinfo, tc.maxKHz, tc.n); got != tc.want {
			t.Errorf("%s: got %d MHz, want %d", tc.name, got, tc.want)
		}
	}
}

func TestPick(t *testing.T) {
	for _, tc := range []struct{ override, measured, reserve, want int }{
		{0, 100, 30, 70}, {0, 100, 200, 0}, {50, 100, 30, 50}, {500, 100, 0, 500},
	} {
		if got := pick(tc.override, tc.measured, tc.reserve); got != tc.want {
			t.Errorf("%+v: got %d, want the last field", tc, got)
		}
	}
}

func TestParts(t *testing.T) {
	if got := pids([]byte("4194304\n"), []byte("1000\n"), 0); got != 750 {
		t.Errorf("got %d processes, want 750", got)
	}
	if got := pids([]byte("4194304\n"), nil, 400); got != 300 {
		t.Errorf("got %d processes, want 300", got)
	}
	if got := pids(nil, nil, 0); got != fallbackPids/4*3 {
		t.Errorf("got %d processes, want three quarters of the fallback", got)
	}
}

// TestLimitedMachine measures in a group whose parent has limits, as the pod of a container.
func TestLimitedMachine(t *testing.T) {
	const variable = "SHEAF_TEST_LIMITED"
	if os.Getenv(variable) != "" {
		fp, err := Measure(Options{DataDir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		all := machineMHz()
		if r := fp.Resources; r.CPU > all/runtime.NumCPU()/2+1 || r.Memory != 1<<30 || fp.Attributes["cpu.cores"] != "1" {
			t.Errorf("got %+v, %v, want half a CPU and 1 GiB", r, fp.Attributes)
		}
		return
	}
	needs.Root(t)
	limits := map[string][2]string{"cpu": {"cpu.cfs_quota_us", "50000"}, "memory": {"memory.limit_in_bytes", "1073741824"}}
	if cgroupVersion() == "2" {
		limits = map[string][2]string{".": {"cpu.max", "50000 100000"}, "": {"memory.max", "1073741824"}}
		if err := os.WriteFile("/sys/fs/cgroup/cgroup.subtree_control", []byte("+cpu +memory"), 0); err != nil {
			t.Fatal(err)
		}
	}
	script := `exec "$@"`
	for controller, limit := range limits {
		pod := filepath.Join("/sys/fs/cgroup", controller, fmt.Sprintf("sheaf-fingerprint-%d", os.Getpid()))
		container := filepath.Join(pod, "container")
		if err := os.MkdirAll(container, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			for _, dir := range []string{container, pod} {
				if err := os.Remove(dir); err != nil && !errors.Is(err, os.ErrNotExist) { // v2 has one directory for both
					t.Error(err)
				}
			}
		})
		if err := os.WriteFile(filepath.Join(pod, limit[0]), []byte(limit[1]), 0o644); err != nil {
			t.Fatal(err)
		}
		script = "echo 0 >" + container + "/cgroup.procs && " + script
	}
	cmd := exec.Command("sh", "-c", script, "sh", os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestThisMachine: the fingerprint finds every resource of the machine that runs the test, and configuration
// overrides it.
func TestThisMachine(t *testing.T) {
	fp, err := Measure(Options{DataDir: t.TempDir(), Override: sheaf.Resources{Pids: 77}, Extra: map[string]string{"rack": "r1"}})
	if err != nil {
		t.Fatal(err)
	}
	r := fp.Resources
	if r.CPU <= 0 || r.Memory <= 1<<20 || r.Disk <= 0 || r.Pids != 77 {
		t.Errorf("got resources %+v, want all measured, and 77 processes", r)
	}
	if fp.Attributes["cpu.arch"] != runtime.GOARCH || fp.Attributes["rack"] != "r1" || fp.Attributes["kernel.version"] == "" ||
		fp.Attributes["cgroup.version"] == "" || fp.Attributes["cgroup.limits"] != "none" {
		t.Errorf("got attributes %v, want those of this machine and the rack", fp.Attributes)
	}
	if _, err := Measure(Options{DataDir: "/nonexistent"}); err == nil {
		t.Error("missing directory: got no error, want one")
	}
}
