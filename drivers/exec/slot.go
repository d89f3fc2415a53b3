package exec

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/mount"
	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// readLen bounds one read of a program's output: a whole pipe.
const readLen = 64 << 10

// slot runs one execution after another. With cgroups, mounts or tracing it has a thread of its own. In cgroup v1 the thread
// itself is in the slot's group, so that its children start there. It has its own working directory and root. It exits
// with the slot, so other goroutines never use it.
type slot struct {
	session    *session
	number     int             // within the session
	next       chan *execution // holds one, so that sending never blocks
	group      *cgroup.Group   // nil without cgroups
	orphans    *orphanReaper   // nil with cgroups
	lastEvents cgroup.Events   // after the previous execution
	hostNS     int             // the host's mount namespace; -1 without views
	view       *cachedView     // of the running execution, if it can be cached
	waiter     *waiter         // nil if there is none, and the thread blocks instead
	mayBlock   bool            // the runtime is tuned so that blocking in poll is cheap
	buf        []byte
	tmp        *scratchDir // nil before the first execution, like the next two
	work       *scratchDir
	defaultEnv []string // environment variables
	tracing    *tracing // nil unless its executions are traced
	isUsed     bool     // it has had an execution
	restricted bool     // by [Isolation.restrictThread]
	user       uint32   // of its programs; 0 is this process's

	configJSON []byte // of the last execution
	parsed     *config
	scripts    scriptCache
}

func newSlot(s *session, number int) *slot {
	return &slot{session: s, number: number, next: make(chan *execution, 1), hostNS: -1}
}

// run is the slot's main loop.
func (t *slot) run() {
	loop := func() {
		t.setUp()
		t.serve(<-t.next)
		t.tearDown()
	}
	d := t.session.driver
	if _, err := d.cgroups(); err == nil || d.views.canMount() || t.tracing != nil {
		mount.OffMainThread(loop)
	} else {
		loop()
	}
}

// mainThread is the ID of the process's first thread. Its children count as orphans, so it must not start programs.
var mainThread = os.Getpid()

// serve runs e and the following executions. Each keeps one thread, whose exit would kill the program. A slot without a thread of its
// own releases it in between, so that the same thread can run the goroutines that start the next execution.
func (t *slot) serve(e *execution) {
	for ; e != nil; e = <-t.next {
		runtime.LockOSThread()
		if unix.Gettid() == mainThread {
			var rest sync.WaitGroup
			rest.Go(func() { t.serve(e) }) // gets another thread, since this goroutine holds the first
			rest.Wait()
			runtime.UnlockOSThread()
			return
		}
		t.mayBlock = localexec.ResetThread()
		reusable := t.execute(e)
		if t.mayBlock {
			localexec.TuneThread()
		}
		runtime.UnlockOSThread()
		if !reusable {
			return
		}
	}
}

func (t *slot) setUp() {
	t.buf = make([]byte, readLen)
	var err error
	if t.waiter, err = newWaiter(); err != nil {
		slog.Warn("waiting for programs takes more CPU time", "error", err)
	}
	if area, err := t.session.driver.cgroups(); err == nil {
		if err := t.enterGroup(area); err != nil {
			slog.Warn("executions run without limits", "error", err)
		}
	}
	if t.group == nil && !t.session.driver.RuntimeHasDaemon {
		t.orphans = t.session.orphanReaper()
	}
	if d := t.session.driver; d.Runtime == nil && d.views.canMount() {
		fd, err := mount.Namespace()
		if err == nil {
			err = unix.Unshare(unix.CLONE_FS)
		}
		if err != nil {
			slog.Warn("executions run without mounts", "error", err)
			return
		}
		t.hostNS = fd
	}
}

func (t *slot) enterGroup(area *cgroup.Area) error {
	g, err := area.Group(fmt.Sprintf("%d-%d", os.Getpid(), t.number))
	if err != nil {
		return err
	}
	if err := g.Enter(); err != nil {
		_ = g.Remove() // best effort: the first error counts
		return err
	}
	t.group, t.lastEvents = g, g.Events()
	return nil
}

func (t *slot) tearDown() {
	if t.waiter != nil {
		t.waiter.close()
	}
	if t.hostNS >= 0 {
		closeFD(t.hostNS)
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
	if err := t.leaveGroup(); err != nil {
		slog.Warn("cgroup not removed", "error", err)
	}
}

// killLeftovers terminates the execution's leftover processes and reports whether the slot can run another.
func (t *slot) killLeftovers(e *execution, c *child) bool {
	if t.group != nil {
		return t.group.Kill()
	}
	unprotect(e)
	if c.session != 0 {
		_ = syscall.Kill(-c.session, syscall.SIGKILL) // usually none are left
	}
	if t.orphans != nil {
		t.orphans.killAndWait(t.matcher(e, c))
	}
	return true
}

// hasLeftover reports whether a process of the execution still runs, and matches.
func (t *slot) hasLeftover(e *execution, c *child, matches func(pid int) bool) bool {
	if t.group != nil {
		return !t.group.Alone() &&
			slices.ContainsFunc(t.group.Processes(), func(pid int) bool { return pid != os.Getpid() && matches(pid) })
	}
	return t.orphans.find(c.session, func(orphan int) int {
		if t.matcher(e, c).owns(orphan) && slices.ContainsFunc(proctree.List(orphan), matches) {
			return orphan
		}
		return 0
	}) != 0
}

const killedWriter = "error: the command has exited, and a process that it left was killed while it wrote to {out}; " +
	"wait for it in the command\n"

// writesOut reports whether a process has a file of {out} open for writing.
func writesOut(pid int) bool {
	links, _ := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/fd/*") // the pattern is valid
	return slices.ContainsFunc(links, func(link string) bool {
		target, _ := os.Readlink(link) // it may be closed by now
		info, err := os.Lstat(link)
		return err == nil && info.Mode()&0o200 != 0 && strings.Contains(target, "/"+workdir.OutName)
	})
}

func (t *slot) matcher(e *execution, c *child) orphanMatcher {
	m := orphanMatcher{session: c.session, variables: []string{"SHEAF_EXECUTION_ID=" + e.start.GetExecution()}, foreground: c.foreground}
	if t.tmp != nil {
		m.variables = append(m.variables, "TMPDIR="+t.tmp.path)
	}
	if !c.inPlace { // other executions work there too
		m.dir = c.dir
	}
	return m
}

// prepareDirs prepares the execution's own directories, and returns its working directory, which the client may
// have provided.
func (t *slot) prepareDirs(taskEnv string) (dir string, err error) {
	if t.tmp == nil {
		roots, err := t.session.driver.scratchRoots()
		if err != nil {
			return "", err
		}
		t.tmp, t.work = newScratchDir(roots.tmp, t.number, 0o1777), newScratchDir(roots.work, t.number, 0o755)
		t.defaultEnv = defaultEnv(t.tmp.path)
	}
	if err := t.tmp.ensure(); err != nil || taskEnv != "" {
		return taskEnv, err
	}
	return t.work.path, t.work.ensure()
}

// resolveInView returns the working directory and the variables for a program whose mounts may hide the slot's
// directories, as an input at /tmp does. The calling thread is in the program's view.
func (t *slot) resolveInView(dir string) (string, []string) {
	if dir == t.work.path && !t.work.pathMatches(&t.work.cleanStat) {
		dir = "/"
	}
	if t.user != 0 || t.tmp.pathMatches(&t.tmp.cleanStat) {
		return dir, t.defaultEnv
	}
	return dir, defaultEnv("")
}

// dirsClean reports whether an execution left nothing in its directories.
func (t *slot) dirsClean() bool {
	if t.tmp == nil {
		return true
	}
	tmp, work := t.tmp.checkClean(), t.work.checkClean()
	return tmp && work
}

// canMeasure reports whether the next execution's memory can be measured in the slot's group.
func (t *slot) canMeasure() bool { return t.group == nil || t.group.Measures() }

// reset replaces its directories, and its group if needed. It reports whether the slot can run another execution.
func (t *slot) reset() bool {
	if t.tmp != nil {
		if err := errors.Join(t.tmp.recreate(), t.work.recreate()); err != nil {
			slog.Warn("files of an execution not removed", "error", err)
			return false
		}
	}
	if t.canMeasure() {
		return true
	}
	area, err := t.session.driver.cgroups()
	if err == nil {
		err = t.leaveGroup()
	}
	if err == nil {
		err = t.enterGroup(area)
	}
	if err != nil {
		slog.Warn("cgroup not replaced", "error", err)
	}
	return err == nil
}

// leaveGroup removes the slot's group.
func (t *slot) leaveGroup() error {
	g := t.group
	t.group = nil
	if err := g.Leave(); err != nil {
		return err
	}
	return g.Remove()
}
