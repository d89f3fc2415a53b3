package exec

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/mount"
	"github.com/sheaf-run/agent/internal/launcher"
)

// readLen bounds one read of a program's output: a whole pipe.
const readLen = 64 << 10

// slot is a thread that runs one execution after another. In cgroup v1 the thread itself is in the slot's
// group, so that its children start there. It has its own working directory and root. It ends with the slot,
// so other goroutines never use it.
type slot struct {
	session  *session
	number   int             // within the session
	next     chan *execution // holds one, so that sending never blocks
	group    *cgroup.Group   // nil without cgroups
	strays   *strays         // nil with cgroups
	seen     cgroup.Events   // after the previous execution
	host     int             // the host's mount namespace; -1 without views
	view     *keptView       // of the running execution, if it can be kept
	waiter   *waiter         // nil if there is none, and the thread blocks instead
	mayBlock bool            // the runtime is tuned so that blocking in poll is cheap
	buf      []byte
	tmp      *scratch // nil before the first execution, like the next two
	work     *scratch
	own      []string // environment variables

	configText []byte // of the last execution
	parsed     *config
}

func newSlot(s *session, number int) *slot {
	return &slot{session: s, number: number, next: make(chan *execution, 1), host: -1}
}

// run is the slot's main loop.
func (t *slot) run() {
	mount.OffMainThread(func() {
		t.setUp()
		for e := range t.next {
			if !t.execute(e) {
				break
			}
		}
		t.tearDown()
	})
}

func (t *slot) setUp() {
	t.mayBlock = launcher.ResetThread()
	t.buf = make([]byte, readLen)
	var err error
	if t.waiter, err = newWaiter(); err != nil {
		slog.Warn("waiting for programs takes more CPU time", "error", err)
	}
	if area, err := t.session.driver.cgroups(); err == nil {
		if err := t.enter(area); err != nil {
			slog.Warn("executions run without limits", "error", err)
		}
	}
	if t.group == nil {
		t.strays = t.session.findStrays()
	}
	if t.session.driver.views.usable() {
		fd, err := mount.Namespace()
		if err == nil {
			err = unix.Unshare(unix.CLONE_FS)
		}
		if err != nil {
			slog.Warn("executions run without mounts", "error", err)
			return
		}
		t.host = fd
	}
}

func (t *slot) enter(area *cgroup.Area) error {
	g, err := area.Group(fmt.Sprintf("%d-%d", os.Getpid(), t.number))
	if err != nil {
		return err
	}
	if err := g.Enter(); err != nil {
		_ = g.Remove() // best effort: the first error counts
		return err
	}
	t.group, t.seen = g, g.Events()
	return nil
}

func (t *slot) tearDown() {
	if t.waiter != nil {
		t.waiter.close()
	}
	if t.host >= 0 {
		closeFD(t.host)
	}
	if t.tmp != nil {
		if err := errors.Join(t.tmp.remove(), t.work.remove()); err != nil {
			slog.Warn("directory of an execution not removed", "error", err)
		}
	}
	if t.group == nil {
		return
	}
	t.group.Kill()
	if err := t.leave(); err != nil {
		slog.Warn("cgroup not removed", "error", err)
	}
}

// cleared ends the execution's leftover processes and reports whether the slot can run another.
func (t *slot) cleared(e *execution, c *child) bool {
	if t.group != nil {
		return t.group.Kill()
	}
	_ = syscall.Kill(-c.pid, syscall.SIGKILL) // usually none are left
	if t.strays != nil {
		t.strays.end(marks{
			program: c.pid, variables: []string{"TMPDIR=" + t.tmp.path, "SHEAF_EXECUTION_ID=" + e.start.GetExecution()},
			dir: cmp.Or(c.in.Output, e.start.GetWorkDir(), t.work.path),
		})
	}
	return true
}

// furnish prepares the execution's own directories, and returns its working directory, which the client may
// have provided.
func (t *slot) furnish(given string) (dir string, err error) {
	if t.tmp == nil {
		roots, err := t.session.driver.scratchRoots()
		if err != nil {
			return "", err
		}
		t.tmp, t.work = newScratch(roots.tmp, t.number, 0o1777), newScratch(roots.work, t.number, 0o755)
		t.own = ownVariables(t.tmp.path)
	}
	if err := t.tmp.ready(); err != nil || given != "" {
		return given, err
	}
	return t.work.path, t.work.ready()
}

// visible returns the working directory and the variables for a program whose mounts may hide the slot's
// directories, as an input at /tmp does. The calling thread is in the program's view.
func (t *slot) visible(dir string) (string, []string) {
	if dir == t.work.path && !t.work.there(&t.work.was) {
		dir = "/"
	}
	if t.tmp.there(&t.tmp.was) {
		return dir, t.own
	}
	return dir, ownVariables("")
}

// untouched reports whether an execution that began at the given time left nothing in its directories.
func (t *slot) untouched(began time.Time) bool {
	if t.tmp == nil {
		return true
	}
	tmp, work := t.tmp.untouched(began), t.work.untouched(began)
	return tmp && work
}

// measures reports whether the next execution's memory can be measured in the slot's group.
func (t *slot) measures() bool { return t.group == nil || t.group.Measures() }

// renew replaces its directories, and its group if needed. It reports whether the slot can run another execution.
func (t *slot) renew() bool {
	if t.tmp != nil {
		if err := errors.Join(t.tmp.renew(), t.work.renew()); err != nil {
			slog.Warn("files of an execution not removed", "error", err)
			return false
		}
	}
	if t.measures() {
		return true
	}
	area, err := t.session.driver.cgroups()
	if err == nil {
		err = t.leave()
	}
	if err == nil {
		err = t.enter(area)
	}
	if err != nil {
		slog.Warn("cgroup not replaced", "error", err)
	}
	return err == nil
}

// leave removes the slot's group.
func (t *slot) leave() error {
	g := t.group
	t.group = nil
	if err := g.Leave(); err != nil {
		return err
	}
	return g.Remove()
}
