package tasks

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestClosedCgroupIsReplaced: a kept cgroup that allowed no more processes failed every later task of its slot.
func TestClosedCgroupIsReplaced(t *testing.T) {
	t.Parallel()
	a, file := harness.StartDev(t), filepath.Join(t.TempDir(), "job.hcl")
	harness.WriteFile(t, file, "job \"where\" {\nshell = \"cat /proc/self/cgroup\"\nretry { attempts = 1 }\n}")
	a.MustRun("job", "run", file)
	groups := a.MustRun("job", "logs", "where")
	path := regexp.MustCompile(`/\S*sheaf/exec-\S+`).FindString(groups)
	errV1 := os.WriteFile("/sys/fs/cgroup/pids"+path+"/pids.max", []byte("0"), 0)
	if errV1 != nil && os.WriteFile("/sys/fs/cgroup"+path+"/pids.max", []byte("0"), 0) != nil {
		t.Fatalf("got %v for the cgroups %q, want one of Sheaf", errV1, groups)
	}
	a.MustRun("job", "run", file)
	if next := a.MustRun("job", "logs", "where"); next == groups {
		t.Errorf("got the cgroups %q again, want others", next)
	}
}
