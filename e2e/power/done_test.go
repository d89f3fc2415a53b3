package power

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const (
	doneItems   = 40
	outputLines = 5000
)

// doneCase is a power failure of `agent run -done`.
type doneCase struct {
	name       string
	isFinished bool // the command has ended before
	// keepsList puts the list on another disk, which stands for a kernel that has happened to write each line at once.
	keepsList bool
	mode      shutdownMode
}

var doneCases = []doneCase{
	{name: "during", mode: flushLog},
	{name: "during, with all lines", keepsList: true, mode: flushNothing},
	{name: "after", isFinished: true, mode: flushNothing},
	{name: "after, with all lines", isFinished: true, keepsList: true, mode: flushLog},
}

// TestDoneList: after a power failure, every item in the file of -done has its whole output.
func TestDoneList(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			d := newDisk(t, kind)
			for i := range harness.Scale(1, 10) * len(doneCases) {
				doneCases[i%len(doneCases)].check(t, d, filepath.Join(d.dir, fmt.Sprint(i)))
			}
		})
	}
}

func (c doneCase) check(t *testing.T, d *disk, dir string) {
	for i := range doneItems {
		harness.WriteFile(t, filepath.Join(dir, fmt.Sprint(i, ".in")), "")
	}
	d.run("sync", "-f", d.dir) // the user created them long ago
	list := filepath.Join(dir, "done.txt")
	if c.keepsList {
		list = filepath.Join(harness.TempDir(t), "done.txt")
	}
	c.runAndCut(t, d, dir, list)
	// ext4 may have stored the size of the list without its last lines. The command rejects such NUL bytes, so they finish no item.
	listed := strings.Fields(strings.TrimRight(harness.ReadFile(t, list), "\x00"))
	if c.isFinished && len(listed) != doneItems {
		t.Errorf("%s: got %d items in the list, want %d", c.name, len(listed), doneItems)
	}
	for _, item := range listed {
		want := strings.Repeat(item+"\n", outputLines)
		for _, name := range []string{item, item + ".d/sub/copy"} {
			if got, err := os.ReadFile(filepath.Join(dir, "out", name)); string(got) != want {
				t.Fatalf("%s: %q is done, but out/%s has %d bytes (%v), want its %d", c.name, item, name, len(got), err, len(want))
			}
		}
	}
	t.Logf("%s: %d of %d items are done", c.name, len(listed), doneItems)
}

// runAndCut runs the command in dir, cuts the power, and mounts what is left.
func (c doneCase) runAndCut(t *testing.T, d *disk, dir, list string) {
	script := fmt.Sprintf("seq %d | sed s/.*/{}/ > {out}; mkdir -p {out}.d/sub; cp {out} {out}.d/sub/copy", outputLines)
	if !c.isFinished {
		script += "; sleep 0.1"
	}
	cmd := exec.Command(harness.Binary, "run", "*.in", "-j", "2", "-o", "out", "-done", list, "--", script)
	cmd.Dir, cmd.SysProcAttr = dir, &unix.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), "XDG_STATE_HOME="+filepath.Join(d.dir, "state"))
	p, err := harness.StartProcess(cmd, filepath.Join(harness.TempDir(t), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	harness.WaitFor(t, "the command has ended, or listed half of the items", func() bool {
		lines, _ := os.ReadFile(list) // it may not exist yet
		return !p.Running() || !c.isFinished && strings.Count(string(lines), "\n") >= doneItems/2
	})
	if !p.Running() && !p.State().Success() {
		t.Fatalf("%s: got %v, want success\n%s", c.name, p.State(), p.Tail())
	}
	d.shutDown(c.mode)
	if p.Running() {
		_ = unix.Kill(-p.PID(), unix.SIGKILL) // it may have noticed, and ended
	}
	<-p.Exited()
	d.replace()
}
