package containerexec

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/sheaf"
)

// A pooled container is started like any other, with a socket as its stdin. For each task the driver sends its init another socket, on
// which both then speak as in relay.go. Nobody can mount anything into it later, so a task's directories are lent to it (lend.go).

const (
	idleTTL = 30 * time.Second
	maxIdle = 16
)

// pidNamespaceLimitFile is the setting with which sites disable PID namespaces.
const pidNamespaceLimitFile = "/proc/sys/user/max_pid_namespaces"

var hasPIDNamespaces = sync.OnceValue(func() bool {
	limit, _ := os.ReadFile(pidNamespaceLimitFile)
	return string(limit) != "0\n"
})

// poolLayout returns the layout of a task that may run in a pooled container, or nil. Nothing could reset a writable root or a volume.
func (d *Driver) poolLayout(c *container) *layout {
	hasVolumes := d.Engine != nil && !d.Engine.IsPodman && len(c.img.config.Volumes) > 0
	if c.Start.GetShare() == "" || c.Start.GetWorker() != nil || c.conf.WritableRoot || hasVolumes || !hasPIDNamespaces() {
		return nil
	}
	return newLayout(c)
}

// pool has the containers that outlive their tasks. The zero value is empty.
type pool struct {
	mu      sync.Mutex
	idle    []*pooled // the oldest first
	running sync.WaitGroup
}

// pooled is one of them.
type pooled struct {
	key, handle string
	dirs        *keptDirs
	socket      *net.UnixConn // init exits when it closes
	resident    *exec.Resident
	expiry      *time.Timer // while it is idle
}

// command starts a task in an idle container, or in a new one.
func (p *pool) command(d *Driver, c *container, l *layout) (*exec.Command, error) {
	k, err := p.take(l.key), error(nil)
	if k == nil {
		k = &pooled{key: l.key, handle: c.Start.GetHandle(), dirs: &keptDirs{}}
	}
	if err = k.dirs.lend(l); err == nil && k.resident == nil {
		err = p.start(d, k, *c)
	}
	var command *exec.Command
	if err == nil {
		command, err = k.run(c, func(isClean bool) error {
			isReusable, err := k.dirs.takeBack(l)
			if isReusable && isClean {
				p.put(k)
			} else {
				p.close(k)
			}
			return err
		})
	}
	if err != nil {
		_, backErr := k.dirs.takeBack(l)
		p.close(k)
		return nil, cmp.Or(backErr, err)
	}
	return command, nil
}

func (p *pool) take(key string) *pooled {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, k := range slices.Backward(p.idle) {
		if k.key == key && !k.hasEnded() {
			p.idle = slices.Delete(p.idle, i, i+1)
			k.expiry.Stop()
			return k
		}
	}
	return nil
}

func (p *pool) put(k *pooled) {
	p.mu.Lock()
	k.expiry = time.AfterFunc(idleTTL, func() { p.closeIdle(func(other *pooled) bool { return other == k }) })
	p.idle = append(p.idle, k)
	oldest, isFull := p.idle[0], len(p.idle) > maxIdle
	p.mu.Unlock()
	if isFull {
		p.closeIdle(func(other *pooled) bool { return other == oldest })
	}
}

func (p *pool) closeIdle(matches func(*pooled) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = slices.DeleteFunc(p.idle, func(k *pooled) bool {
		if matches(k) {
			k.expiry.Stop()
			p.close(k)
		}
		return matches(k)
	})
}

// release ends the idle containers of an image. They hold the files of a run, also its secrets.
func (p *pool) release(handle string) {
	p.closeIdle(func(k *pooled) bool { return k.handle == handle })
}

func (p *pool) shutdown() {
	p.closeIdle(func(*pooled) bool { return true })
	p.running.Wait()
}

// close ends a container in the background.
func (p *pool) close(k *pooled) {
	p.running.Go(func() {
		k.stop()
		k.dirs.remove()
	})
}

// start starts the container for the task that has its directories now.
func (p *pool) start(d *Driver, k *pooled, c container) error {
	socket, theirs, err := socketPair()
	if err != nil {
		return err
	}
	defer theirs.Close()
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return errors.Join(err, socket.Close())
	}
	defer null.Close()
	started := make(chan struct{})
	defer close(started)
	c.Stdio = []uintptr{theirs.Fd(), null.Fd(), null.Fd()}
	c.task = task{IsPooled: true, Dir: c.task.Dir, IsHostNetwork: c.Start.GetNetwork() == sheaf.NetworkHost,
		OOMScore: oomscore.Above(c.Start.GetOomOffset())}
	c.Kill = func() {
		if <-started; k.resident != nil {
			k.resident.Kill()
		}
	}
	k.socket = socket
	command, err := d.runtimeCommand(&c)
	if err == nil {
		k.resident, err = d.StartResident(command, c.Start)
	}
	return err
}

func socketPair() (*net.UnixConn, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create the container's socket: %w", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), ""), os.NewFile(uintptr(fds[1]), "")
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, nil, errors.Join(err, theirs.Close())
	}
	return conn.(*net.UnixConn), theirs, nil
}

func (k *pooled) hasEnded() bool {
	select {
	case <-k.resident.Ended:
		return true
	default:
		return false
	}
}

// stop returns when the container has ended.
func (k *pooled) stop() {
	if k.socket != nil {
		_ = k.socket.Close() // perhaps again
	}
	if k.resident != nil {
		defer time.AfterFunc(removalTimeout, k.resident.Kill).Stop()
		<-k.resident.Ended
	}
}

// run passes a task to init, which may still be starting. Once the task has no process left, it calls ended.
func (k *pooled) run(c *container, ended func(isClean bool) error) (*exec.Command, error) {
	c.task.Supervise, c.task.AwaitBackground, c.task.MemoryLimit = true, c.Start.GetAwaitBackground(), c.MemoryLimit
	c.task.BackgroundTimeoutMs = c.Start.GetBackgroundTimeoutMs()
	if err := c.checkAllMounts(); err != nil {
		return nil, err
	}
	command, err := c.newCommand(nil)
	if err != nil {
		return nil, err
	}
	finish := command.Finish
	r, err := k.connect([]int{int(command.Files[controlFD]), int(c.Stdio[2]), int(c.Stdio[0]), int(c.Stdio[1])})
	var done *os.File
	if err == nil {
		command.Ended, done, err = os.Pipe()
	}
	if err != nil {
		if r != nil {
			_ = r.conn.Close() // init exits
		}
		k.stop()
		finish(&driverpb.Exited{NotStarted: true})
		return nil, err
	}
	go func() {
		defer done.Close()
		defer close(r.done)
		defer r.conn.Close()
		if r.report = r.readReports(r.conn); r.report == nil {
			k.stop() // so that nothing writes after the result
		}
	}()
	command.Signal, command.Probe = r.signal, r.probe
	command.Finish = func(x *driverpb.Exited) {
		defer command.Ended.Close()
		r.finish(x, c.program)
		finish(x)
		if k.resident.AddLimits(x); r.report == nil && k.resident.Result.GetNotStarted() {
			x.NotStarted, x.Signal, x.Error = true, "", k.resident.Result.GetError()
		}
		if err := ended(r.report != nil && r.report.IsClean && !x.GetNotStarted() && !x.GetOutOfMemory()); err != nil {
			x.ExitCode, x.Error = -1, "take the task's files from its container: "+err.Error()
		}
	}
	return command, nil
}

// connect sends init the descriptors of a task.
func (k *pooled) connect(files []int) (*relay, error) {
	conn, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	r := &relay{files: files, done: make(chan struct{}), latest: sample{Busy: true}, killCommand: func() { _ = conn.Close() }}
	if err := r.admit(conn); err != nil {
		return nil, err
	}
	// If the container has ended, nobody replies, and its result says why.
	if _, _, err := k.socket.WriteMsgUnix([]byte{0}, unix.UnixRights(int(theirs.Fd())), nil); !errors.Is(err, syscall.EPIPE) {
		return r, err
	}
	return r, nil
}
