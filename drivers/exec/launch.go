package exec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec/loader"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/netfs"
)

// child is a started program.
type child struct {
	pid         int     // 0 if a [Resident] runs it
	session     int     // its pid; 0 once the session was found empty, because the ID may then be reused
	since       uint64  // the earliest start time of its processes; 0 with cgroups
	pidfd       int     // or its substitute from openExitFD
	pipes       [2]int  // stdout, stderr; -1 at their end
	writers     [2]int  // their other ends, open until the program has exited: that then wakes the slot once, not three times
	waiter      *waiter // watches them; nil before
	startTime   time.Time
	orphansLeft bool // the slot's group could not be cleared
	startedSent bool // its Started was sent
	dir         string
	physicalDir string       // dir without links, if the program is bash
	scripts     *scriptCache // of its slot; nil if only bash may run a script
	workDir     drivers.WorkingDir
	inPlace     bool     // dir is the user's
	foreground  bool     // it is in this process's session and group
	command     *Command // nil without a Runtime
	tracing     *tracing // of its slot
	sampler     *sampler // nil with cgroups, and outside a local agent

	environments     []string // linked into dir
	toLoad           []loader.Mount
	landlock         *ruleset    // that its loader enters; nil without Landlock
	wasOpenedOutside func() bool // nil unless files are mounted
}

// hasUncollectedFiles reports whether the program left files that nobody collects in its working directory. clean means that the
// directory is as new.
func (c *child) hasUncollectedFiles(clean bool) bool {
	return !clean && !c.inPlace && c.workDir.Output == "" && c.dir != "/" && hasExtraFiles(c.dir, c.workDir.Files)
}

// execute runs one execution until its Exited, and reports whether the slot can run another. The slot is free
// before its Exited is sent, so that the next Start finds it. If the slot needs new directories or a new group, the
// Exited comes first, since nobody should wait for that.
func (t *slot) execute(e *execution) bool {
	x := &driverpb.Exited{Execution: e.start.GetExecution(), ExitCode: -1}
	startTime := time.Now()
	var c *child
	feed, err := startFeeder(t.session.driver.shell(), e.start)
	if err == nil {
		c, err = t.start(e, feed)
	}
	if errors.Is(err, syscall.EAGAIN) && t.isUsed && t.group != nil && feed == nil { // that is no fault of this task
		slog.Warn("a cgroup allows no new process, and is replaced", "cgroup", t.group.Path(), "threads", t.group.Threads())
		t.session.guard.record(t.number, 0, nil)
		t.leaveView(false)
		t.session.dispatch(e)
		return false
	}
	reusable := !errors.Is(err, syscall.EAGAIN)
	if t.isUsed = true; err != nil {
		x.NotStarted, x.Error = true, err.Error()
		_, x.BadProgram = errors.AsType[programError](err)
	} else {
		startTime = c.startTime
		t.follow(e, c, x)
		c.finish(x)
		c.unlinkEnvironments()
		reusable = !c.orphansLeft
	}
	if t.tracing != nil && t.parsed != nil {
		reusable = t.tracing.finish(t.parsed.Args, x) && reusable
	}
	if err := feed.stop(); err != nil {
		x.Error = cmp.Or(x.Error, err.Error())
	}
	t.session.guard.record(t.number, 0, nil)
	t.leaveView(reusable)
	x.StartedUnixMs, x.DurationMs = startTime.UnixMilli(), time.Since(startTime).Milliseconds()
	t.session.remove(e)
	clean := t.dirsClean() && t.canMeasure()
	x.LeftFiles = c != nil && c.hasUncollectedFiles(e.start.GetWorkDir() == "" && t.work != nil && t.work.clean)
	keepSlot := reusable && clean && t.session.putIdle(t)
	if c != nil {
		t.sendStarted(e, c)
	}
	t.session.send(&driverpb.Event{Body: &driverpb.Event_Exited{Exited: x}})
	if reusable && !clean {
		keepSlot = t.reset() && t.session.putIdle(t)
	}
	return keepSlot
}

// start forks the program into the slot's group and its view. feed may be nil.
func (t *slot) start(e *execution, feed *feeder) (*child, error) {
	cfg, err := t.config(e.start.GetConfigJson())
	if err != nil {
		return nil, err
	}
	c := &child{pidfd: -1, inPlace: cfg.WorkDir != "", foreground: t.runsInForeground(), tracing: t.tracing}
	stdin, err := t.chooseStdin(feed)
	if err != nil {
		return nil, err
	}
	logs, err := drivers.OpenWorkerLogs(e.start)
	if err != nil {
		return nil, err
	}
	defer logs.Close()
	if logs == nil { // for workers, the client calls it
		if err := beforeAttempt(t.session.driver.shell(), e.start.GetEnv()); err != nil {
			return nil, err
		}
	}
	if err := t.limitGroup(e.start); err != nil {
		return nil, err
	}
	bound := loaderMounts(e.start.GetMounts())
	if len(bound) > 0 { // while paths refer to the host
		c.wasOpenedOutside = watchOutside(bound)
	}
	files, err := t.openFilesystem(e.start, cfg.WorkDir)
	if err != nil {
		c.finish(&driverpb.Exited{NotStarted: true})
		return nil, err
	}
	defer files.close()
	c.dir, c.workDir = files.dir, files.workDir
	if t.hostNS < 0 {
		c.toLoad = bound
	}
	if err := c.openPipes(); err != nil {
		c.finish(&driverpb.Exited{NotStarted: true})
		return nil, err
	}
	stdout, stderr := logs.Or(c.writers[0], c.writers[1])
	attr := t.processAttributes(c, stdin.Fd(), uintptr(stdout), uintptr(stderr))
	t.registerFork(e, c)
	if err := t.forkChild(e, c, cfg, files, attr); err != nil {
		unprotect(e)
		c.abandon()
		return nil, err
	}
	t.registerChild(e, c)
	return c, nil
}

// runsInForeground reports whether programs share this process's session, so that they can read its terminal.
func (t *slot) runsInForeground() bool {
	shell := t.session.driver.shell()
	return shell != nil && shell.Stdin != nil && !t.session.driver.RuntimeHasDaemon
}

func (t *slot) chooseStdin(feed *feeder) (*os.File, error) {
	switch shell := t.session.driver.shell(); {
	case feed != nil:
		return feed.reader, nil
	case shell != nil && shell.Stdin != nil:
		return shell.Stdin, nil
	}
	return devNull()
}

// limitGroup prepares the slot's cgroup, if it has one.
func (t *slot) limitGroup(start *driverpb.Start) error {
	if t.group == nil {
		return nil
	}
	if err := t.group.Limit(cgroup.Limits{Memory: start.GetMemoryBytes(), Pids: start.GetPids(), CPUMHz: start.GetCpuMhz()}); err != nil {
		return err
	}
	t.group.Reset()
	return nil
}

func (c *child) openPipes() error {
	var stdout, stderr [2]int
	if err := unix.Pipe2(stdout[:], unix.O_CLOEXEC); err != nil {
		return fmt.Errorf("create pipe: %w", err)
	}
	if err := unix.Pipe2(stderr[:], unix.O_CLOEXEC); err != nil {
		closeFD(stdout[0])
		closeFD(stdout[1])
		return fmt.Errorf("create pipe: %w", err)
	}
	c.pipes, c.writers = [2]int{stdout[0], stderr[0]}, [2]int{stdout[1], stderr[1]}
	return nil
}

// abandon releases what a child holds whose program has not started.
func (c *child) abandon() {
	c.unlinkEnvironments()
	closeFD(c.pipes[0])
	closeFD(c.pipes[1])
	c.closeWriters()
	c.finish(&driverpb.Exited{NotStarted: true})
}

func (t *slot) processAttributes(c *child, stdio ...uintptr) *syscall.ProcAttr {
	attr := &syscall.ProcAttr{Dir: c.dir, Files: stdio, Sys: &syscall.SysProcAttr{Setsid: !c.foreground, Pdeathsig: syscall.SIGKILL}}
	if hasPidfd() {
		attr.Sys.PidFD = &c.pidfd
	}
	if t.group != nil {
		t.group.Attach(attr.Sys)
	}
	if t.session.driver.RuntimeHasDaemon {
		attr.Dir, attr.Sys.Pdeathsig = "/", 0
	}
	return attr
}

// registerFork lets the guard and the other slots recognize a program before its PID is known.
func (t *slot) registerFork(e *execution, c *child) {
	if c.foreground || t.session.driver.RuntimeHasDaemon { // its session is the user's, or must outlive this process
		t.session.guard.record(t.number, 0, e.start.GetEnv())
	} else {
		t.session.guard.record(t.number, 0, e.start.GetEnv(), c.writers[:]...)
	}
	if t.group == nil {
		c.since = protect(e)
	}
}

// forkChild starts the program: behind a container runtime, isolated, or as it is.
func (t *slot) forkChild(e *execution, c *child, cfg *config, files *filesystem, attr *syscall.ProcAttr) (err error) {
	c.startTime = time.Now()
	switch d := t.session.driver; {
	case d.Runtime != nil:
		l := Launch{Start: e.start, Dir: c.dir, Tmp: t.tmp.path, Scratch: filepath.Dir(t.work.path), Stdio: attr.Files,
			MemoryLimit: t.sampledLimit(e), Kill: e.killChild}
		err = c.forkRuntime(d.Runtime, l, attr)
	case d.isolation != nil:
		err = t.forkIsolated(e.start, c, attr, cfg, files.defaultEnv)
		c.dir = files.hostDir
	default:
		// The driver must find the files that the task would open.
		if e.start.GetWorker() == nil && len(c.toLoad) == 0 && attr.Sys.Credential == nil {
			c.scripts = &t.scripts
		}
		err = c.fork(e.start, cfg, d.shell(), files.defaultEnv, attr)
		if len(c.workDir.Dirs) > 0 && len(c.environments) == 0 {
			c.dir = files.hostDir
		}
	}
	if err != nil && c.pid != 0 { // its loader exits
		_, _, _ = e.wait(c.pid)
		if c.pidfd >= 0 {
			closeFD(c.pidfd)
		}
	}
	if err != nil || c.pidfd >= 0 {
		return err
	}
	if c.pidfd, err = openExitFD(c.pid); err != nil {
		proctree.Kill(c.pid)
		_, _, _ = e.wait(c.pid)
	}
	return err
}

// registerChild makes a started program known to its execution and to the guard, and begins to watch its memory.
func (t *slot) registerChild(e *execution, c *child) {
	c.session = c.pid
	e.tracing = t.tracing
	e.probe.Store(new(t.newProbe(c)))
	if t.isElsewhere(c) {
		c.session = 0 // what is left of it is not killed
		e.setChild(c)
		return
	}
	t.session.guard.record(t.number, c.pid, e.start.GetEnv())
	e.setChild(c)
	if t.group == nil && (t.session.driver.Local != nil || e.start.GetSampleMemory()) {
		c.sampler = startSampler(e, t.orphans, c.pid, t.sampledLimit(e))
	} else {
		t.raiseOOMScores(c.pid, e.start.GetOomOffset())
	}
}

// sampledLimit returns the limit of memory that holds without cgroups, or 0. Other jobs than these have a limit by default, which must not
// begin to kill them.
func (t *slot) sampledLimit(e *execution) int64 {
	if t.session.driver.shell() != nil || e.start.GetSampleMemory() {
		return e.start.GetMemoryBytes()
	}
	return 0
}

// fork finds and starts a task's own program.
func (c *child) fork(start *driverpb.Start, cfg *config, shell *localexec.Shell, defaults []string, attr *syscall.ProcAttr) error {
	find := lookPath
	if shell != nil {
		defaults = shell.Env
	}
	if c.inPlace {
		find = lookPathInPlace
	} else if shell != nil && c.dir != "/" && !isSetup(start.GetEnv()) {
		if err := c.linkEnvironments(shell.Environments); err != nil {
			return err
		}
	}
	var path string
	attr.Env, path = environment(override(start.GetEnv(), start.GetDevices().GetEnv()), defaults)
	if cfg.Command == "bash" {
		c.physicalDir, _ = hostpath.EvalLinks(c.dir) // then the fork fails too
	}
	if shell != nil {
		attr.Env = slices.DeleteFunc(slices.Clone(attr.Env), func(v string) bool { return strings.HasPrefix(v, "PWD=") })
		if c.physicalDir != c.dir { // otherwise bash finds the same, and need not check each of its directories
			attr.Env = append(attr.Env, "PWD="+c.dir)
		}
	}
	program, err := find(cfg.Command, c.dir, path)
	if len(c.environments) > 0 && filepath.Base(cfg.Command) == cfg.Command { // a relative entry of PATH may lead into one
		if first, notFound := lookPathInPlace(cfg.Command, c.dir, path); notFound == nil {
			program, err = first, nil
		}
	}
	if err != nil && shell != nil { // the caller's variables are never shown
		return programErrorf("command %q is not in PATH", cfg.Command)
	}
	if err != nil {
		return err
	}
	hasLoader := len(c.toLoad) > 0 || c.landlock != nil
	attr.Env = c.tracing.attach(attr.Env)
	simple := c.findSimple(cfg.Args, attr)
	// This is the only call, also if bash has to take over. A second recorder would take a truncated file for the original.
	if err := c.tracing.begin(start, c.dir, attr.Env, hasLoader, simple.opens()); err != nil {
		return err
	}
	if simple != nil {
		if c.pid, err = simple.fork(*attr); err == nil {
			return nil
		}
	}
	argv := append([]string{cfg.Command}, cfg.Args...)
	if hasLoader {
		err = c.forkLoader(program, argv, *attr)
	} else {
		c.pid, err = syscall.ForkExec(program, argv, attr)
	}
	if c.pid == 0 && errors.Is(err, syscall.ENOEXEC) && isText(program, c.dir) { // shells run such scripts themselves
		c.pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", program}, cfg.Args...), attr)
	}
	if c.pid == 0 && errors.Is(err, syscall.EACCES) {
		// The child enters its directory first, as the task's user. So without a program, only that can be denied.
		if _, dirErr := syscall.ForkExec("", []string{""}, attr); errors.Is(dirErr, syscall.EACCES) {
			hint := "give the user of its tasks access to it and its parents, or let `agent run` send the files, without -shared-fs"
			if unix.Geteuid() == 0 && netfs.Has(c.dir) {
				hint += "; " + netfs.RootSquashHint
			}
			return fmt.Errorf("this node cannot enter the working directory %s: %s", c.dir, hint)
		}
	}
	if err != nil {
		return startError(cfg.Command, program, c.dir, attr.Sys.Credential != nil, err)
	}
	return nil
}

// forkLoader starts a program through a loader, and returns once that has executed it. After an error, c.pid may have to be reaped.
func (c *child) forkLoader(program string, argv []string, attr syscall.ProcAttr) error {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return fmt.Errorf("create pipe: %w", err)
	}
	defer closeFD(pipe[0])
	attr.Files = append(slices.Clip(attr.Files), uintptr(pipe[1]))
	if c.landlock != nil {
		attr.Files = append(attr.Files, uintptr(c.landlock.fd))
	}
	argv = loader.Command(c.toLoad, program, argv, &attr)
	var err error
	c.pid, err = syscall.ForkExec(loader.Path, argv, &attr)
	closeFD(pipe[1])
	for errno := make([]byte, 1); err == nil; {
		switch n, readErr := unix.Read(pipe[0], errno); {
		case n == 1:
			return syscall.Errno(errno[0])
		case !errors.Is(readErr, unix.EINTR):
			return nil
		}
	}
	return err
}

// beforeAttempt calls the caller's hook, if there is one.
func beforeAttempt(shell *localexec.Shell, env []string) error {
	if shell == nil || shell.BeforeAttempt == nil || isSetup(env) {
		return nil
	}
	partition, err := partitionIndex(env)
	if err != nil {
		return err
	}
	return shell.BeforeAttempt(partition)
}

// isSetup reports whether an execution with these variables builds an environment, and so has no partition.
func isSetup(env []string) bool {
	return getenv(env, "SHEAF_PARTITION_INDEX") == "" && getenv(env, "SHEAF_SETUP_DIR") != ""
}

// partitionIndex returns the index of a partition in its job. The tasks of a resumed `agent run` see another.
func partitionIndex(env []string) (int, error) {
	partition, err := strconv.Atoi(cmp.Or(getenv(env, "SHEAF_JOB_PARTITION"), getenv(env, "SHEAF_PARTITION_INDEX")))
	if err != nil {
		return 0, fmt.Errorf("read the partition's index: %w", err)
	}
	return partition, nil
}

// config parses a config block, unless it is that of the slot's last execution.
func (t *slot) config(configJSON []byte) (_ *config, err error) {
	if t.parsed == nil || !bytes.Equal(configJSON, t.configJSON) {
		t.configJSON = configJSON
		t.parsed, err = t.session.driver.parse(configJSON)
	}
	return t.parsed, err
}

// raiseOOMScores makes the kernel kill the started program, rather than the agent, when memory runs out. The program may
// have started others before, which inherited the driver's score.
func (t *slot) raiseOOMScores(pid int, offset int32) {
	const rounds = 10             // a program that forks all the time stays in the lead
	_ = oomscore.Set(pid, offset) // fails if it has exited
	if t.group == nil || t.group.Threads() <= 1 {
		return
	}
	last := []int{pid}
	for range rounds {
		list := t.group.Processes()
		if slices.Equal(list, last) {
			return
		}
		for _, p := range list {
			if _, done := slices.BinarySearch(last, p); !done {
				_ = oomscore.Set(p, offset)
			}
		}
		last = list
	}
}
