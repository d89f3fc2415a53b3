package exec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/oomscore"
)

// child is a started program.
type child struct {
	pid       int
	pidfd     int
	pipes     [2]int  // stdout, stderr; -1 at their end
	writers   [2]int  // their other ends, open until the program has ended: that then wakes the slot once, not three times
	waiter    *waiter // watches them; nil before
	began     time.Time
	strays    bool // the slot's group could not be cleared
	announced bool // its Started was sent
	dir       string
	in        drivers.WorkingDir
}

// leftFiles reports whether the program left files that nobody collects in its working directory. clean means that the
// directory is as new.
func (c *child) leftFiles(clean bool) bool {
	return !clean && c.in.Output == "" && c.dir != "/" && leftFiles(c.dir, c.in.Files)
}

// execute runs one execution until its Exited, and reports whether the slot can run another. The slot is free
// before its Exited is sent, so that the next Start finds it. If the slot needs new directories or a new group, the
// Exited comes first, since nobody should wait for that.
func (t *slot) execute(e *execution) bool {
	x := &driverpb.Exited{Execution: e.start.GetExecution(), ExitCode: -1}
	began := time.Now()
	c, err := t.start(e)
	reusable := true
	if err != nil {
		x.NotStarted, x.Error = true, err.Error()
	} else {
		began = c.began
		t.follow(e, c, x)
		reusable = !c.strays
	}
	t.leaveView(reusable)
	x.StartedUnixMs, x.DurationMs = began.UnixMilli(), time.Since(began).Milliseconds()
	t.session.over(e)
	again := t.untouched(began) && t.measures()
	x.LeftFiles = c != nil && c.leftFiles(e.start.GetWorkDir() == "" && t.work.clean)
	stay := reusable && again && t.session.keep(t)
	if c != nil {
		t.announce(e, c)
	}
	t.session.send(&driverpb.Event{Body: &driverpb.Event_Exited{Exited: x}})
	if reusable && !again {
		stay = t.renew() && t.session.keep(t)
	}
	return stay
}

// start forks the program into the slot's group and its view.
func (t *slot) start(e *execution) (*child, error) {
	cfg, err := t.config(e.start.GetConfigJson())
	if err != nil {
		return nil, err
	}
	null, err := devNull()
	if err != nil {
		return nil, err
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
	dir, err := t.furnish(cmp.Or(in.Output, e.start.GetWorkDir()))
	if err != nil {
		return nil, err
	}
	own := t.own
	if t.host >= 0 {
		files, err := holdFiles(in.Files)
		defer releaseFiles(files)
		if err != nil {
			return nil, err
		}
		leave, err := t.enterView(e.start.GetHandle(), mounts, len(files) > 0)
		defer leave()
		if err != nil {
			return nil, err
		}
		if len(mounts) > 0 {
			dir, own = t.visible(dir)
		}
		if err := placeFiles(dir, files); err != nil {
			return nil, err
		}
	} else if err := copyFiles(dir, in.Files); err != nil {
		return nil, err
	}
	env, path := environment(withDevices(e.start.GetEnv(), e.start.GetDevices().GetEnv()), own)
	program, err := lookUp(cfg.Command, dir, path)
	if err != nil {
		return nil, err
	}

	var out, errs [2]int
	if err := unix.Pipe2(out[:], unix.O_CLOEXEC); err != nil {
		return nil, fmt.Errorf("make pipe: %w", err)
	}
	if err := unix.Pipe2(errs[:], unix.O_CLOEXEC); err != nil {
		closeFD(out[0])
		closeFD(out[1])
		return nil, fmt.Errorf("make pipe: %w", err)
	}
	c := &child{pidfd: -1, pipes: [2]int{out[0], errs[0]}, writers: [2]int{out[1], errs[1]}, dir: dir, in: in}
	sys := &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL, PidFD: &c.pidfd}
	if t.group != nil {
		t.group.Attach(sys)
	}
	c.began = time.Now()
	attr := &syscall.ProcAttr{Dir: dir, Env: env, Files: []uintptr{null.Fd(), uintptr(out[1]), uintptr(errs[1])}, Sys: sys}
	c.pid, err = syscall.ForkExec(program, append([]string{cfg.Command}, cfg.Args...), attr)
	if errors.Is(err, syscall.ENOEXEC) && isText(program, dir) { // shells run such scripts themselves
		c.pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", program}, cfg.Args...), attr)
	}
	if err == nil && c.pidfd < 0 {
		_ = syscall.Kill(c.pid, syscall.SIGKILL)
		_, _, _ = e.wait(c.pid)
		err = errors.New("the kernel does not support pidfds: update it to Linux 5.4 or later")
	}
	if err != nil {
		closeFD(out[0])
		closeFD(errs[0])
		c.closeWriters()
		return nil, startError(cfg.Command, program, dir, err)
	}
	t.endFirst(c.pid)
	e.began(c.pid)
	return c, nil
}

// config parses a config block, unless it is that of the slot's last execution.
func (t *slot) config(text []byte) (_ *config, err error) {
	if t.parsed == nil || !bytes.Equal(text, t.configText) {
		t.configText = text
		t.parsed, err = parse(text)
	}
	return t.parsed, err
}

// endFirst makes the kernel kill the started program, rather than the agent, when memory runs out. The program may
// have started others before, which inherited the driver's score.
func (t *slot) endFirst(pid int) {
	const rounds = 10       // a program that forks all the time stays in the lead
	_ = oomscore.Raise(pid) // fails if it has ended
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
				_ = oomscore.Raise(p)
			}
		}
		last = list
	}
}
