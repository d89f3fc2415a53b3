package power

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// writers copy {} to OUT. All but the first set the size before the content, so their file can lose that and keep its size and times.
var writers = map[string]string{
	"append":   "cat {} > OUT",
	"allocate": "fallocate -l $(stat -c %s {}) OUT; dd if={} of=OUT bs=1M conv=notrunc status=none",
	"truncate": "truncate -r {} OUT; dd if={} of=OUT bs=1M conv=notrunc status=none",
}

// resumeCase is a command that copies a.in to output, in a directory of its own.
type resumeCase struct {
	dir, output, content string
	args                 []string
}

func resumeCases(root string) (cases []resumeCase) {
	for name, script := range writers {
		for _, content := range []string{"small", strings.Repeat("y", 17<<20)} {
			add := func(kind, output, word string, flags ...string) {
				cases = append(cases, resumeCase{filepath.Join(root, fmt.Sprint(name, kind, len(content))), output, content,
					append(flags, "--", strings.ReplaceAll(script, "OUT", word))})
			}
			add("out", "out/a.in", "{out}", "-o", "out")
			add("traced", "copy", "copy", "-resume")
			add("untraced", "a.copy", "{.}.copy")
			add("named", "res/a.copy", "res/{.}.copy")
		}
	}
	return cases
}

// TestResume: -resume repeats the tasks whose outputs a power failure has damaged, although their records have survived. After an
// orderly restart, it repeats none.
func TestResume(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			d, state := newDisk(t, kind), harness.TempDir(t) // another disk stands for a kernel that has happened to write the state
			cases := resumeCases(d.dir)
			for _, c := range cases {
				harness.WriteFile(t, filepath.Join(c.dir, "a.in"), c.content)
				harness.WriteFile(t, filepath.Join(c.dir, "res/README"), "")
			}
			d.run("sync", "-f", d.dir) // the user created them long ago
			for _, c := range cases {
				c.run(t, state, nil)
			}
			d.shutDown(flushLog)
			d.replace()
			boot := reboot(t)
			for _, c := range cases {
				_, _ = os.ReadFile(filepath.Join(c.dir, c.output)) // the user has a look; it may be gone
				log := c.run(t, state, boot, "-resume")
				if got, err := os.ReadFile(filepath.Join(c.dir, c.output)); string(got) != c.content {
					t.Errorf("%s: got %d other bytes (%v), want the task's\n%s", c.dir, len(got), err, log)
				}
			}
			d.run("sync", "-f", d.dir)
			boot = reboot(t)
			for _, c := range cases {
				if log := c.run(t, state, boot, "-resume"); !strings.Contains(log, "1 of 1 item done") {
					t.Errorf("%s: got %q after an orderly restart, want nothing to run", c.dir, log)
				}
			}
		})
	}
}

// TestReadersFollowARepeatedTask: a sparse file looks damaged, and its task may write other bytes the next time.
func TestReadersFollowARepeatedTask(t *testing.T) {
	t.Parallel()
	c, state := resumeCase{dir: harness.TempDir(t), args: []string{"-resume", "-j", "1", "--", "sh", "{}"}}, harness.TempDir(t)
	harness.WriteFile(t, filepath.Join(c.dir, "1.in"), "date +%s%N > image; truncate -s 1M image")
	harness.WriteFile(t, filepath.Join(c.dir, "2.in"), "head -n 1 image > head")
	c.run(t, state, nil)
	before := harness.ReadFile(t, c.dir, "head")
	log := c.run(t, state, reboot(t))
	if got := harness.ReadFile(t, c.dir, "head"); got == before || !strings.HasPrefix(harness.ReadFile(t, c.dir, "image"), got) {
		t.Errorf("got %q, want the first line of the new image\n%s", got, log)
	}
}

// reboot returns a wrapper for commands to which the machine seems to have started during this call.
func reboot(t *testing.T) []string {
	time.Sleep(time.Second) // the offset has whole seconds
	var uptime unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime); err != nil {
		t.Fatal(err)
	}
	return []string{"unshare", "--time", "--fork", "--boottime", fmt.Sprint(-uptime.Sec)}
}

func (c resumeCase) run(t *testing.T, state string, wrapper []string, flags ...string) (log string) {
	line := slices.Concat(wrapper, []string{harness.Binary, "run", "*.in"}, flags, c.args)
	cmd := exec.CommandContext(t.Context(), line[0], line[1:]...)
	cmd.Dir, cmd.Env = c.dir, append(os.Environ(), "XDG_STATE_HOME="+state)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", c.dir, err, out)
	}
	return string(out)
}
