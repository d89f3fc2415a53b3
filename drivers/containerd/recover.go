package containerd

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/api/types/task"
	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/wait"
)

// Recover re-attaches to the containers that the client knows and whose program was started, even if it has exited
// since, and removes all others of this driver. Without a daemon it fails if the client knows of any.
// Otherwise the first Prepare removes the leftovers.
func (d *Driver) Recover(ctx context.Context, req *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	if err := d.setStateDir(req.GetStateDir()); err != nil {
		return nil, err
	}
	d.mu.Lock()
	d.recovered, d.sweepPending = nil, true
	d.mu.Unlock()
	conn, ctx, err := d.daemon.connect(ctx)
	if err == nil {
		err = d.sweep(ctx, conn, req.GetKnown())
	}
	out := &driverpb.RecoverResponse{}
	if err != nil {
		if len(req.GetKnown()) > 0 {
			return nil, err
		}
		return out, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range d.recovered {
		out.Running = append(out.Running, e.id)
	}
	return out, nil
}

// sweepOnce makes up for a Recover without a daemon.
func (d *Driver) sweepOnce(ctx context.Context, conn *client.Client) error {
	d.sweepMu.Lock()
	defer d.sweepMu.Unlock()
	d.mu.Lock()
	sweepPending := d.sweepPending && d.owner != ""
	d.mu.Unlock()
	if !sweepPending {
		return nil
	}
	return d.sweep(ctx, conn, nil)
}

// sweep re-attaches to the known containers and removes the others, with their pipes.
func (d *Driver) sweep(ctx context.Context, conn *client.Client, known []*driverpb.Known) error {
	owner, dir := d.ownerAndPipeDir()
	owned, err := conn.ContainerService().List(ctx, fmt.Sprintf("labels.%q==%s", labelOwner, owner))
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	byContainer := make(map[string]*driverpb.Known, len(known))
	for _, k := range known {
		byContainer[d.containerID(k.GetExecution())] = k
	}
	started, err := startedTasks(ctx, conn, byContainer)
	if err != nil {
		return fmt.Errorf("list what runs: %w", err)
	}
	var g errgroup.Group
	g.SetLimit(cap(d.slots))
	var found []*execution
	for _, c := range owned {
		k, p := byContainer[c.ID], started[c.ID]
		if k != nil && p != nil {
			group, err := containerCgroup(c)
			if err != nil {
				slog.Warn("the use of a container cannot be measured", "execution", k.GetExecution(), "error", err)
			}
			st := decodeState(k, c)
			found = append(found, &execution{id: k.GetExecution(), container: c.ID, group: group, pid: p.GetPid(),
				startTime: time.UnixMilli(st.BeganMs), conf: config{WritableRoot: st.WritableRoot}, stop: newStopRequest()})
			continue
		}
		g.Go(func() error {
			if err := d.remove(ctx, conn, c.ID); err != nil {
				return fmt.Errorf("remove container %s: %w", c.ID, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	d.mu.Lock()
	d.recovered, d.sweepPending = found, false
	d.mu.Unlock()
	return removePipes(dir, found)
}

// startedTasks returns the programs that were started, by container. containerd gives a shim little time to respond. If the shim of a known
// container times out, the query is retried: a running program must not be mistaken for one that never started.
func startedTasks(ctx context.Context, conn *client.Client, known map[string]*driverpb.Known) (map[string]*task.Process, error) {
	var list []*task.Process
	for deadline := time.Now().Add(daemonRestartTimeout); ; {
		resp, err := conn.TaskService().List(ctx, &tasks.ListTasksRequest{})
		if err != nil {
			return nil, errgrpc.ToNative(err)
		}
		list = resp.GetTasks()
		unresponsive := func(p *task.Process) bool { return known[p.GetID()] != nil && p.GetStatus() == task.Status_UNKNOWN }
		if !slices.ContainsFunc(list, unresponsive) || time.Now().After(deadline) || wait.Sleep(ctx, reconnectDelay) != nil {
			break
		}
	}
	m := make(map[string]*task.Process, len(list))
	for _, p := range list {
		if p.GetStatus() != task.Status_CREATED && p.GetStatus() != task.Status_UNKNOWN {
			m[p.GetID()] = p
		}
	}
	return m, nil
}

// decodeState returns the state in Started. Without a time there, the program began roughly when its container was created.
func decodeState(k *driverpb.Known, c containers.Container) recoveryState {
	var st recoveryState
	if err := json.Unmarshal(k.GetState(), &st); err != nil || st.BeganMs <= 0 {
		st.BeganMs = c.CreatedAt.UnixMilli()
	}
	return st
}

func removePipes(dir string, keep []*execution) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("list the output pipes: %w", err)
	}
	for _, f := range files {
		container := strings.TrimSuffix(f.Name(), filepath.Ext(f.Name()))
		if slices.ContainsFunc(keep, func(e *execution) bool { return e.container == container }) {
			continue
		}
		if err := os.Remove(filepath.Join(dir, f.Name())); err != nil {
			return fmt.Errorf("remove an output pipe: %w", err)
		}
	}
	return nil
}
