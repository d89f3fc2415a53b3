package containerd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
	"github.com/sheaf-run/agent/drivers/supervisor"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// supervisorDir is where a pooled container finds its supervisor's files while it starts.
	supervisorDir = "/run/sheaf"
	// supervisorStartTimeout bounds the start of a supervisor on a very busy machine.
	supervisorStartTimeout = time.Minute
	// startMemory and startPids are additional limits for the supervisor until its own use is known.
	// sparePids is for threads that it may start later. None of them count as the program's.
	startMemory = 128 << 20
	startPids   = 64
	sparePids   = 4
)

// worker is a pooled container with its supervisor. A thread of this process is in the container's mount
// namespace and puts each execution's files in place.
type worker struct {
	session     *session
	pool        string // key of its pool
	container   string
	user        specs.User // the programs' user
	template    *template
	hostname    string
	deviceEnv   []string // variables of its devices
	hostNetwork bool     // it uses the host's network

	conn       *supervisor.Conn
	group      *cgroup.Group
	lastEvents cgroup.Events // after the previous execution
	scratch    []*scratchFS  // file systems that programs may write to
	buf        []byte

	work   chan *job // closed by end
	done   chan struct{}
	expiry *time.Timer // fires when its idle TTL expires; guarded by the session's mu
}

// job is an execution for a worker's thread, with its result.
type job struct {
	e             *execution
	mounts        []detachedMount
	home          *homeLayer       // may be nil
	exited        *driverpb.Exited // nil if it did not start, so that another container may run it
	reusable      bool             // the container is as good as new
	exitedCleanly bool             // no process of the program is left in the container
	done          chan struct{}
}

// newWorker creates a pooled container and waits for its supervisor.
func (s *session) newWorker(pool string, e *execution, mounts []detachedMount) (_ *worker, err error) {
	start := e.start
	ctx, stop := context.WithTimeout(context.WithoutCancel(s.clientCtx), createTimeout)
	defer stop()
	conn, ctx, err := s.driver.daemon.connect(ctx)
	if err != nil {
		return nil, err
	}
	t, err := s.driver.template(start.GetHandle())
	if err != nil {
		return nil, err
	}
	w := &worker{
		session: s, pool: pool, container: s.driver.containerID("kept " + rand.Text()), user: t.spec.Process.User, template: t,
		hostNetwork: start.GetNetwork() == sheaf.NetworkHost, buf: make([]byte, readLen), work: make(chan *job), done: make(chan struct{}),
	}
	owner, dir := s.driver.ownerAndPipeDir()
	socket := filepath.Join(dir, w.container+".socket")
	l, err := supervisor.Listen(socket)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	defer func() {
		if err == nil {
			return
		}
		if w.conn != nil {
			w.conn.Close()
		}
		if err := s.driver.remove(ctx, conn, w.container); err != nil {
			slog.Warn("container not removed", "container", w.container, "error", err)
		}
	}()
	binary, err := s.driver.daemon.binary(dir)
	if err != nil {
		return nil, err
	}
	spec, tmpfs, err := t.pooledSpec(e, mounts, s.driver.cgroupPath(w.container), binary, socket, dir)
	if err != nil {
		return nil, err
	}
	env, groups := spec.Process.Env, w.user.AdditionalGids
	spec.Process.Env = nil
	if err := addDevices(spec, start.GetDevices()); err != nil { // only a worker has any
		return nil, err
	}
	w.deviceEnv, w.user.AdditionalGids = spec.Process.Env, slices.Concat(groups, spec.Process.User.AdditionalGids)
	spec.Process.Env = slices.Concat(env, w.deviceEnv) // hooks read them
	w.hostname = spec.Hostname
	pid, err := launchPooled(ctx, conn, t, spec, start.GetWorkDir(), w.container, dir, map[string]string{labelOwner: owner})
	if err != nil {
		return nil, err
	}
	w.conn, err = l.Accept(pid, supervisorStartTimeout)
	if errors.Is(err, supervisor.ErrNoSupervisor) {
		return nil, fmt.Errorf("%w: %s", err, supervisorOutput(dir, w.container))
	} else if err != nil {
		return nil, err
	}
	if err := w.applyLimits(start); err != nil {
		return nil, err
	}
	namespace, err := unix.Open(fmt.Sprintf("/proc/%d/ns/mnt", pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("find the container's mounts: %w", err)
	}
	ready := make(chan error, 1)
	go mount.OffMainThread(func() {
		defer close(w.done)
		err := w.enter(namespace, tmpfs)
		_ = unix.Close(namespace)
		ready <- err
		if err != nil {
			return
		}
		for j := range w.work {
			w.execute(j)
			close(j.done)
		}
		for _, s := range w.scratch {
			s.close()
		}
	})
	if err := <-ready; err != nil {
		<-w.done
		w.group.Close()
		return nil, fmt.Errorf("enter the container: %w", err)
	}
	return w, nil
}

// launchPooled creates and starts a container, and returns the pid of its PID 1. The supervisor's messages go to a
// file, which is removed with the container.
func launchPooled(ctx context.Context, conn *client.Client, t *template, spec *specs.Spec, scratch, id, dir string,
	labels map[string]string) (pid int, err error) {
	root, err := createRecord(ctx, conn, t, spec, scratch, id, labels)
	if err != nil {
		return 0, err
	}
	messages := "file://" + pipePaths(dir, id)[1]
	created, err := conn.TaskService().Create(ctx,
		&tasks.CreateTaskRequest{ContainerID: id, Rootfs: root, Stdout: messages, Stderr: messages})
	if err != nil {
		return 0, errgrpc.ToNative(err)
	}
	if _, err := conn.TaskService().Start(ctx, &tasks.StartRequest{ContainerID: id}); err != nil {
		return 0, errgrpc.ToNative(err)
	}
	return int(created.GetPid()), nil
}

// supervisorOutput returns what a supervisor printed before it exited.
func supervisorOutput(dir, container string) string {
	data, err := os.ReadFile(pipePaths(dir, container)[1])
	if err != nil || len(data) == 0 {
		return "it printed nothing"
	}
	return strings.TrimSpace(string(data))
}

// applyLimits sets the limits of the programs, plus the supervisor's own use.
func (w *worker) applyLimits(start *driverpb.Start) error {
	var err error
	if w.group, err = cgroup.Existing(w.session.driver.cgroupPath(w.container), sparePids); err != nil {
		return err
	}
	if err := w.group.Limit(cgroup.Limits{Memory: start.GetMemoryBytes(), Pids: start.GetPids(), CPUMHz: start.GetCpuMhz()}); err != nil {
		w.group.Close()
		return err
	}
	w.lastEvents = w.group.Events()
	return nil
}

// pooledSpec returns the spec of a pooled container with that cgroup, and its file systems that programs may write to.
func (t *template) pooledSpec(e *execution, detached []detachedMount,
	group, binary, socket, dir string) (_ *specs.Spec, tmpfs []specs.Mount, err error) {
	emptyDir, emptyFile, err := createPlaceholders(dir)
	if err != nil {
		return nil, nil, err
	}
	start := e.start
	mounts := []specs.Mount{bind(binary, supervisorDir+"/agent", true), bind(socket, supervisorDir+"/socket", false)}
	if !e.conf.WritableRoot {
		mounts = append(mounts, memoryTmp())
	}
	// Each mount needs an existing mount point, since the root is read-only.
	cwd := cmp.Or(e.conf.Cwd, t.spec.Process.Cwd)
	for _, h := range detached {
		if strings.HasPrefix(cwd, h.target+"/") {
			cwd = "/" // the image's directory is created when its mount is in place
		}
		switch {
		case inScratch(h.target):
		case h.file:
			mounts = append(mounts, bind(emptyFile, h.target, true))
		default:
			mounts = append(mounts, bind(emptyDir, h.target, true))
		}
	}
	slices.SortStableFunc(mounts, func(a, b specs.Mount) int { return strings.Compare(a.Destination, b.Destination) })
	padded := &driverpb.Start{Network: start.GetNetwork(), CpuMhz: start.GetCpuMhz(), OomOffset: start.GetOomOffset()}
	if n := start.GetMemoryBytes(); n > 0 {
		padded.MemoryBytes = n + startMemory
	}
	if n := start.GetPids(); n > 0 {
		padded.Pids = n + startPids
	}
	spec, err := t.baseSpec(padded, e.conf, group, dir, mounts)
	if err != nil {
		return nil, nil, err
	}
	setShmSize(spec.Mounts, start)
	for i, m := range spec.Mounts {
		switch {
		case m.Type == "proc":
			// Programs must not see the supervisor: if they run as root, they could write to some of its
			// files.
			spec.Mounts[i].Options = append(slices.Clone(m.Options), "hidepid=2", fmt.Sprintf("gid=%d", supervisorUID(t)))
		case m.Destination == "/dev":
			// A program's files in it could not be distinguished from its original ones.
			spec.Mounts[i].Options = append(slices.Clone(m.Options), "ro")
		case m.Type == "tmpfs":
			tmpfs = append(tmpfs, m)
		}
	}
	p := spec.Process
	p.Cwd = cwd
	p.Args = []string{supervisorDir + "/agent", "plugin", "supervisor", supervisorDir + "/socket"}
	p.Env = []string{"GOMAXPROCS=2"} // one thread waits for the program, the other takes signals
	p.User = specs.User{UID: supervisorUID(t), GID: supervisorUID(t)}
	caps := supervisor.Capabilities(capabilities(t.spec.Process.User))
	p.Capabilities = &specs.LinuxCapabilities{Bounding: caps, Effective: caps, Permitted: caps, Inheritable: caps, Ambient: caps}
	return spec, tmpfs, nil
}

// supervisorUID returns the supervisor's user and group. They must differ from the programs'.
func supervisorUID(t *template) uint32 {
	if u := t.spec.Process.User; u.UID != supervisor.UID && u.GID != supervisor.UID && !slices.Contains(u.AdditionalGids, supervisor.UID) {
		return supervisor.UID
	}
	return supervisor.UID - 1
}

// createPlaceholders returns an empty directory and an empty file, which serve as mount points in a pooled container.
func createPlaceholders(dir string) (emptyDir, emptyFile string, err error) {
	emptyDir, emptyFile = filepath.Join(dir, "empty.dir"), filepath.Join(dir, "empty.file")
	if err := os.MkdirAll(emptyDir, 0o755); err != nil {
		return "", "", fmt.Errorf("create an empty directory: %w", err)
	}
	f, err := os.OpenFile(emptyFile, os.O_CREATE, 0o444)
	if err != nil {
		return "", "", fmt.Errorf("create an empty file: %w", err)
	}
	return emptyDir, emptyFile, f.Close()
}

// runPooled runs an execution in a pooled container.
func (s *session) runPooled(e *execution) *driverpb.Exited {
	if err := s.resolveDirs(e); err != nil {
		return notStarted(err)
	}
	if err := chownMounts(e, s.imageUser(e.start)); err != nil {
		return notStarted(err)
	}
	var err error
	if e.logs, err = drivers.OpenWorkerLogs(e.start); err != nil {
		return notStarted(err)
	}
	defer e.logs.Close()
	for range maxIdle + 1 { // all pooled containers may have ended meanwhile, for example by hand
		mounts, err := detachMounts(e)
		if err != nil {
			closeMounts(mounts)
			return notStarted(err)
		}
		w, err := s.acquire(e, mounts)
		if err != nil {
			closeMounts(mounts)
			return notStarted(err)
		}
		j := &job{e: e, mounts: mounts, home: openHomeLayer(e, w.user), done: make(chan struct{})}
		w.work <- j
		<-j.done
		j.home.close()
		closeMounts(mounts)
		switch {
		case j.reusable && e.logs == nil && !e.single:
			s.release(w)
		case j.exitedCleanly && e.logs == nil && !e.single: // the devices of a worker are free only without its container
			s.mu.Lock()
			s.retire(w)
			s.mu.Unlock()
		default: // the program may still run: report its end to the client only when it has exited
			w.close()
			s.driver.cleanup(s.clientCtx, w.container)
		}
		if j.exited != nil {
			return j.exited
		}
	}
	return notStarted(errors.New("the container exited before the program started, on every attempt"))
}

// imageUser returns the user who owns an execution's files.
func (s *session) imageUser(start *driverpb.Start) specs.User {
	t, err := s.driver.template(start.GetHandle())
	if err != nil {
		return specs.User{} // the container's creation reports the error
	}
	return t.spec.Process.User
}

// close disconnects the supervisor, which terminates the container, and waits for the thread.
func (w *worker) close() {
	w.conn.Close()
	close(w.work)
	<-w.done
	w.group.Close()
}
