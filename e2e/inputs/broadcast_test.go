package inputs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestBroadcast: every partition sees the same single copy of a broadcast input, and the glob ignores it.
func TestBroadcast(t *testing.T) {
	t.Parallel()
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
	image := "docker-archive:" + jobtest.ImageArchive(t, containerdtest.Busybox(t))
	for id, driver := range map[string][]string{"programs": {"-exec"}, "containers": {"-image", image}} {
		out := filepath.Join(t.TempDir(), id)
		a.MustRun(slices.Concat([]string{"job", "run", "-id", id, "-o", out}, driver, flags(report))...)
		check(id, read(t, out, "stdout"), "ACGT 644 1 ")
	}

	local := []string{"job", "run", "-local"}
	stdout, stderr, err := jobtest.RunUnprivileged(t, dir, append(local, flags(report)...)...)
	if err != nil {
		t.Fatalf("without root: %v\n%s", err, stderr)
	}
	check("without root", stdout, "ACGT 644 1 ")

	// A task that changes the copy fails, and no partition succeeds with what it wrote.
	const change = `cat $f; [ $1$SHEAF_ATTEMPT != 01 ] || { chmod u+w $f; echo changed >$f; }`
	stdout, stderr, err = jobtest.RunUnprivileged(t, dir, append(local, flags(change+`; [ $1$SHEAF_ATTEMPT != 01 ] || echo kept`)...)...)
	if want := strings.Repeat("ACGT", 4); err != nil || stdout != want {
		t.Errorf("after a change: got %q, %v, want %q\n%s", stdout, err, want, stderr)
	}
}

// TestReplacedBroadcast: between two tasks, a link replaces the parent of a broadcast input. The other directory has the same names,
// sizes and times, so only its path shows the change.
func TestReplacedBroadcast(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	dir := harness.TempDir(t)
	for name, content := range map[string]string{"in/0": "", "in/1": "", "a/ref/x": "public", "other/ref/x": "secret"} {
		write(t, filepath.Join(dir, name), content)
		if err := os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Unix(1e9, 0)); err != nil {
			t.Fatal(err)
		}
	}
	const script = `cat $SHEAF_INPUT_REF/x >>$1/seen; [ -L $1/a ] || { mv $1/a $1/moved; ln -s other $1/a; }`
	r := harness.Run("job", "run", "-local", "-exec", "-j", "1", "-with", dir+"/a/ref", "-input", dir+"/in:/in", "-each", "--",
		"sh", "-c", script, "sh", dir, "{/}")
	if seen := read(t, dir, "seen"); seen != "public" || !strings.Contains(r.Stderr, "was replaced during the run") {
		t.Errorf("tasks read %q, want only the first directory, and an error that it was replaced:\n%s", seen, r.Stderr)
	}
}
