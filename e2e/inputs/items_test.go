package inputs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestOneFilePerProgram: each file of a directory reaches a program of its own, whatever its name is: with root, without, and in a
// container.
func TestOneFilePerProgram(t *testing.T) {
	t.Parallel()
	dir := harness.TempDir(t)                                                                          // another user reads it
	names := []string{"$HOME `id`${x}", "-rf", "a b", "caf\xe9", "it's \"quoted\"", "new\nline", "{}"} // in order
	want := ""
	for i, name := range names {
		write(t, filepath.Join(dir, "in", name), fmt.Sprint(i+1))
		want += fmt.Sprintf("%d=%d[%s]\n", i+1, i+1, name)
	}

	command := []string{"-input", filepath.Join(dir, "in") + ":/in", "-each", "--", "sh", "-c", `printf "$(cat "$1")=%s[%s]\n" "$2" "$3"`,
		"sh", "{}", "{#}", "{/}"}

	a := harness.StartDev(t)
	image := "docker-archive:" + jobtest.ImageArchive(t, containerdtest.Busybox(t))
	for id, kind := range map[string][]string{"programs": {"-exec"}, "containers": {"-image", image}} {
		out := filepath.Join(t.TempDir(), id)
		a.MustRun(append(append([]string{"job", "run", "-id", id, "-o", out}, kind...), command...)...)
		if got := read(t, out, "stdout"); got != want {
			t.Errorf("%s: got %q, want %q", id, got, want)
		}
	}

	cmd := exec.Command(harness.Binary, append([]string{"job", "run", "-local"}, command...)...)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=/nonexistent"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	var errs strings.Builder
	cmd.Stderr = &errs
	if got, err := cmd.Output(); err != nil || string(got) != want {
		t.Errorf("without root: got %q, want %q: %v\n%s", got, want, err, errs.String())
	}
}
