package exec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/drivers/proctree"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/netfs"
)

// child is a started program.
type child struct {
	pid         int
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
	workDir     drivers.WorkingDir
	inPlace     bool     // dir is the user's
	foreground  bool     // it is in this process's session and group
	command     *Command // nil without a Runtime
	tracing     *tracing // of its slot
	sampler     *sampler // nil with cgroups, and outside a local agent

	environments []string // linked into dir

	finished chan struct{} // releases the thread that forked it; nil if that is the slot's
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
	reusable := true
	if err != nil {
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
	stdin, err := devNull()
	if err != nil {
		return nil, err
	}
	shell, runtime := t.session.driver.shell(), t.session.driver.Runtime
	inPlace, foreground := cfg.WorkDir != "", shell != nil && shell.Stdin != nil
	if foreground {
		stdin = shell.Stdin
	}
	if feed != nil {
		stdin = feed.reader
	}
	hasDaemon := t.session.driver.RuntimeHasDaemon
	foreground = foreground && !hasDaemon
	logs, err := drivers.OpenWorkerLogs(e.start)
	if err != nil {
		return nil, err
	}
	defer logs.Close()
	if logs == nil { // for workers, the client calls it
		if err := beforeAttempt(shell, e.start.GetEnv()); err != nil {
			return nil, err
		}
	}
	if t.group != nil {
		if err := t.group.Limit(cgroup.Limits{Memory: e.start.GetMemoryBytes(), Pids: e.start.GetPids(),
			CPUMHz: e.start.GetCpuMhz()}); err != nil {
			return nil, err
		}
		t.group.Reset()
	}
	in, mounts, err := drivers.CutWorkingDir(e.start.GetMounts())
	if err != nil {
		return nil, err
	}
	dir := cfg.WorkDir
	if dir == "." {
		dir = t.session.callerDir
	}
	if inPlace && !filepath.IsAbs(dir) {
		return nil, fmt.Errorf("work_dir %q is not absolute", cfg.WorkDir)
	}
	if !inPlace || shell == nil || runtime != nil { // otherwise the task needs no directory of the slot
		if dir, err = t.prepareDirs(cmp.Or(dir, in.Output, e.start.GetWorkDir())); err != nil {
			return nil, err
		}
	}
	hostDir, isolated := dir, t.session.driver.isolation != nil
	if isolated {
		if dir, mounts, err = t.isolate(e.start, dir, inPlace, mounts); err != nil {
			return nil, err
		}
	}
	t.setPlace(hostDir, inPlace, mounts)
	defaults := t.defaultEnv
	if t.hostNS >= 0 {
		files, err := detachFiles(in.Files)
		defer closeMounts(files)
		if err != nil {
			return nil, err
		}
		leave, err := t.enterView(e.start.GetHandle(), mounts, len(files) > 0)
		defer leave()
		if err != nil {
			return nil, err
		}
		if len(mounts) > 0 && t.tmp != nil {
			dir, defaults = t.resolveInView(dir)
		}
		if err := t.asUser(func() error { return attachFiles(dir, files) }); err != nil {
			return nil, err
		}
	} else if !t.usesLandlock() {
		if err := copyFiles(dir, in.Files); err != nil {
			return nil, err
		}
	}
	var out, errs [2]int
	if err := unix.Pipe2(out[:], unix.O_CLOEXEC); err != nil {
		return nil, fmt.Errorf("create pipe: %w", err)
	}
	if err := unix.Pipe2(errs[:], unix.O_CLOEXEC); err != nil {
		closeFD(out[0])
		closeFD(out[1])
		return nil, fmt.Errorf("create pipe: %w", err)
	}
	c := &child{pidfd: -1, pipes: [2]int{out[0], errs[0]}, writers: [2]int{out[1], errs[1]}, dir: dir, workDir: in,
		inPlace: inPlace, foreground: foreground, tracing: t.tracing}
	sys := &syscall.SysProcAttr{Setsid: !foreground, Pdeathsig: syscall.SIGKILL}
	if hasPidfd() {
		sys.PidFD = &c.pidfd
	}
	if t.group != nil {
		t.group.Attach(sys)
	}
	if foreground || hasDaemon { // its session is the user's, or must outlive this process
		t.session.guard.record(t.number, 0, e.start.GetEnv())
	} else {
		t.session.guard.record(t.number, 0, e.start.GetEnv(), out[1], errs[1])
	}
	if t.group == nil {
		c.since = protect(e)
	}
	c.startTime = time.Now()
	stdout, stderr := logs.Or(out[1], errs[1])
	attr := &syscall.ProcAttr{Dir: dir, Files: []uintptr{stdin.Fd(), uintptr(stdout), uintptr(stderr)}, Sys: sys}
	if hasDaemon {
		attr.Dir, sys.Pdeathsig = "/", 0
	}
	if runtime != nil {
		l := Launch{Start: e.start, Dir: dir, Tmp: t.tmp.path, Stdio: attr.Files, MemoryLimit: t.sampledLimit(e), Kill: e.killChild}
		err = c.forkRuntime(runtime, l, attr)
	} else if isolated {
		err = t.forkIsolated(e.start, c, attr, cfg, defaults)
		c.dir = hostDir
	} else {
		err = c.fork(e.start, cfg, shell, defaults, attr)
	}
	if err == nil && c.pidfd < 0 {
		if c.pidfd, err = openExitFD(c.pid); err != nil {
			proctree.Kill(c.pid)
			_, _, _ = e.wait(c.pid)
		}
	}
	if err != nil {
		unprotect(e)
		c.unlinkEnvironments()
		closeFD(out[0])
		closeFD(errs[0])
		c.closeWriters()
		c.finish(&driverpb.Exited{NotStarted: true})
		return nil, err
	}
	c.session = c.pid
	e.tracing = t.tracing
	e.probe.Store(new(t.newProbe(c)))
	if hasDaemon {
		c.session = 0 // what is left of it is not killed
		e.setChild(c)
		return c, nil
	}
	t.session.guard.record(t.number, c.pid, e.start.GetEnv())
	e.setChild(c)
	if t.group == nil && (t.session.driver.Local != nil || e.start.GetSampleMemory()) {
		c.sampler = startSampler(e, t.orphans, c.pid, t.sampledLimit(e))
	} else {
		t.raiseOOMScores(c.pid, e.start.GetOomOffset())
	}
	return c, nil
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
	if shell != nil {
		attr.Env = override(attr.Env, []string{"PWD=" + c.dir})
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
	if err := c.tracing.begin(start, c.dir, attr); err != nil {
		return err
	}
	c.pid, err = syscall.ForkExec(program, append([]string{cfg.Command}, cfg.Args...), attr)
	if errors.Is(err, syscall.ENOEXEC) && isText(program, c.dir) { // shells run such scripts themselves
		c.pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", program}, cfg.Args...), attr)
	}
	if errors.Is(err, syscall.EACCES) {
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
