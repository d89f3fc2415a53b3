package containerd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/api/types"
	"github.com/containerd/containerd/api/types/task"
	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// shim is the runtime that containerd starts for a container.
	shim = "io.containerd.runc.v2"
	// specType is containerd's type URL for a container's spec in JSON.
	specType = "types.containerd.io/opencontainers/runtime-spec/1/Spec"
	// createTimeout bounds the creation of one container on a very busy machine.
	createTimeout = 2 * time.Minute
)

// errStopped: the client stopped the execution before it started.
var errStopped = errors.New("it was stopped before it started")

// launch creates the container, starts it, and follows it to its end. Once the creation has begun it is
// completed, so that no partial container is left.
func (s *session) launch(e *execution) *driverpb.Exited {
	if err := s.resolveDirs(e); err != nil {
		return notStarted(err)
	}
	select {
	case s.driver.slots <- struct{}{}:
	case <-e.stop.wake:
		return notStarted(errStopped)
	case <-s.ctx.Done():
		return notStarted(errors.New("the driver was closed"))
	}
	ctx, stop := context.WithTimeout(context.WithoutCancel(s.clientCtx), createTimeout)
	defer stop()
	p, err := s.create(ctx, e)
	s.driver.releaseSlot()
	if err != nil {
		return notStarted(err)
	}
	if !s.sendStarted(e) { // the client will not know of it
		p.close()
		s.driver.cleanup(s.clientCtx, e.container)
		return nil
	}
	return s.follow(e, p)
}

func notStarted(err error) *driverpb.Exited {
	return &driverpb.Exited{ExitCode: -1, NotStarted: true, Error: trimRuncError(err), StartedUnixMs: time.Now().UnixMilli()}
}

// create creates the container, and waits for a restarting daemon.
func (s *session) create(ctx context.Context, e *execution) (pipes, error) {
	deadline := time.Now().Add(daemonRestartTimeout)
	for {
		conn, ctx, err := s.driver.daemon.connect(ctx)
		if err != nil {
			return pipes{}, err
		}
		p, err := s.createOnce(ctx, conn, e)
		if err == nil {
			return p, nil
		}
		if !isDaemonDown(err) && !errdefs.IsAlreadyExists(err) || s.ctx.Err() != nil || time.Now().After(deadline) ||
			e.stop.requestedSignal() != 0 ||
			wait.Sleep(ctx, reconnectDelay) != nil {
			return pipes{}, err
		}
		if err := s.driver.remove(ctx, conn, e.container); err != nil {
			return pipes{}, err
		}
	}
}

// createOnce creates the container's record first and removes it last: the record protects the snapshot from
// containerd's garbage collector, and the other parts of the container are found through it.
func (s *session) createOnce(ctx context.Context, conn *client.Client, e *execution) (_ pipes, err error) {
	t, err := s.driver.template(e.start.GetHandle())
	if err != nil {
		return pipes{}, err
	}
	sources, err := openSources(e.start.GetMounts())
	defer closeSources(sources)
	if err != nil {
		return pipes{}, err
	}
	owner, dir := s.driver.ownerAndPipeDir()
	spec, err := t.newSpec(e, dir)
	if err != nil {
		return pipes{}, err
	}
	root, err := createRecord(ctx, conn, t, spec, e.start.GetWorkDir(), e.container,
		map[string]string{labelExecution: e.id, labelOwner: owner})
	if err != nil {
		return pipes{}, err
	}
	if err := pinExitStatus(ctx, conn, e.container); err != nil {
		return pipes{}, err
	}
	p, opened, err := createPipes(dir, e.container)
	if err != nil {
		return pipes{}, err
	}
	defer opened()
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	paths := pipePaths(dir, e.container)
	req := &tasks.CreateTaskRequest{ContainerID: e.container, Stdout: paths[0], Stderr: paths[1], Rootfs: root}
	created, err := conn.TaskService().Create(ctx, req)
	if err != nil {
		return pipes{}, errgrpc.ToNative(err)
	}
	if len(sources) > 0 && isVisible(created.GetPid()) {
		err = checkMounts(created.GetPid(), sources)
	}
	if err == nil {
		err = addHomeLayer(created.GetPid(), e, spec.Process.User)
	}
	if err == nil {
		err = checkCommand(created.GetPid(), spec.Process, t.args(e.conf)[0])
	}
	if e.stop.requestedSignal() != 0 {
		err = errStopped
	}
	if err != nil {
		// Otherwise its deletion would wait two seconds for the output of a program that never started.
		_, _ = conn.TaskService().Kill(ctx, &tasks.KillRequest{ContainerID: e.container, Signal: uint32(unix.SIGKILL)})
		return pipes{}, err
	}
	e.pid, e.startTime = created.GetPid(), time.Now()
	if _, err := conn.TaskService().Start(ctx, &tasks.StartRequest{ContainerID: e.container}); err != nil {
		return pipes{}, errgrpc.ToNative(err)
	}
	return p, nil
}

// createRecord creates a container's record and its root, and returns how to mount the root. A writable one is in scratch.
func createRecord(ctx context.Context, conn *client.Client, t *template, spec *specs.Spec, scratch, id string,
	labels map[string]string) ([]*types.Mount, error) {
	data, err := json.Marshal(spec)
	if err != nil {
		return nil, fmt.Errorf("write the container's spec: %w", err)
	}
	if _, err := conn.ContainerService().Create(ctx, containers.Container{
		ID: id, Image: t.image, Labels: labels,
		Runtime: containers.RuntimeInfo{Name: shim}, Spec: &anypb.Any{TypeUrl: specType, Value: data},
		Snapshotter: t.snapshotter, SnapshotKey: id,
	}); err != nil {
		return nil, fmt.Errorf("create the container: %w", err)
	}
	var created []mount.Mount
	if snapshots := conn.SnapshotService(t.snapshotter); spec.Root.Readonly {
		created, err = snapshots.Prepare(ctx, id, t.layers) // runc creates the mount points there
	} else if created, err = snapshots.View(ctx, id, t.layers); err == nil {
		created, err = t.overlay(created, scratch)
	}
	if err != nil {
		return nil, fmt.Errorf("create the container's root: %w", err)
	}
	var root []*types.Mount
	for _, m := range created {
		root = append(root, &types.Mount{Type: m.Type, Source: m.Source, Target: m.Target, Options: m.Options})
	}
	return root, nil
}

// resume re-attaches to a container that an earlier process started.
func (s *session) resume(e *execution) *driverpb.Exited {
	_, dir := s.driver.ownerAndPipeDir()
	p, err := findPipes(dir, e.container)
	if err != nil {
		slog.Warn("output of a container cannot be read", "execution", e.id, "error", err)
	}
	if s.exitedWithoutReader(e) {
		data := []byte(lostOutputNotice)
		if e.window.Take(s.clientCtx, int64(len(data))) == nil {
			s.emit(&driverpb.Event{Body: &driverpb.Event_Log{Log: &driverpb.Log{Execution: e.id, Stderr: true, Data: data}}})
		}
	}
	return s.follow(e, p)
}

// exitedWithoutReader reports whether a container had exited before its pipes were opened again. If it exits at that
// very moment, the mark may be unnecessary, but it is never missing.
func (s *session) exitedWithoutReader(e *execution) bool {
	conn, ctx, err := s.driver.daemon.connect(s.ctx)
	if err != nil {
		return true
	}
	got, err := conn.TaskService().Get(ctx, &tasks.GetRequest{ContainerID: e.container})
	return err != nil || got.GetProcess().GetStatus() == task.Status_STOPPED
}

// lostOutputNotice is added to the log of a container that exited without a reader of its pipes: their last content
// is lost.
const lostOutputNotice = "\n[… it ended while no driver was reading its output: its last output may be missing here and in stdout …]\n"
