package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/harness"
)

// TestBroadcast: every partition sees the same single copy of a broadcast input, and the glob ignores it.
func TestBroadcast(t *testing.T) {
	dir := harness.TempDir(t)
	for i := range 4 {
		write(t, filepath.Join(dir, "in", fmt.Sprint(i)), "")
	}
	write(t, filepath.Join(dir, "ref", "sub", "genome"), "ACGT")
	flags := func(script string) []string {
		return []string{"-with", dir + "/ref", "-input", dir + "/in:/in", "-each", "--", "sh", "-c",
			`f=$SHEAF_INPUT_REF/sub/genome; ` + script, "sh", "{/}"}
	}
	const report = `echo $(cat $f) $(stat -c '%a %h %i' $f)`
	check := func(name, stdout, want string) {
		lines := strings.Split(strings.TrimSpace(stdout), "\n")
		if len(lines) != 4 || len(slices.Compact(lines)) != 1 || !strings.HasPrefix(lines[0], want) {
			t.Errorf("%s: got %q, want 4 equal lines that begin with %q", name, stdout, want)
		}
	}
	a := harness.StartDev(t)
	image := "docker-archive:" + containerdtest.DockerArchive(t, containerdtest.Busybox(t))
	for id, driver := range map[string][]string{"programs": {"-exec"}, "containers": {"-image", image}} {
		out := filepath.Join(t.TempDir(), id)
		a.MustRun(slices.Concat([]string{"job", "run", "-id", id, "-o", out}, driver, flags(report))...)
		check(id, read(t, out, "stdout"), "ACGT 644 1 ")
	}

	local := []string{"job", "run", "-local"}
	stdout, stderr, err := runUnprivileged(t, dir, append(local, flags(report)...)...)
	if err != nil {
		t.Fatalf("without root: %v\n%s", err, stderr)
	}
	check("without root", stdout, "ACGT 444 1 ")

	// A task that changes the copy fails, and no partition succeeds with what it wrote.
	const change = `cat $f; [ $1$SHEAF_ATTEMPT != 01 ] || { chmod u+w $f; echo changed >$f; }`
	stdout, stderr, err = runUnprivileged(t, dir, append(local, flags(change+`; [ $1$SHEAF_ATTEMPT != 01 ] || echo kept`)...)...)
	if want := strings.Repeat("ACGT", 4); err != nil || stdout != want {
		t.Errorf("after a change: got %q, %v, want %q\n%s", stdout, err, want, stderr)
	}
}
