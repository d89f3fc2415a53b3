package server

import (
	"context"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// ReportShape pins the image of the runs that wait for a shape of a pool's pods, or fails them.
func (s *Server) ReportShape(ctx context.Context, pool string, report sheaf.ShapeReport) error {
	if (report.Digest == "") == (report.Error == "") {
		return sheaf.Invalid.New("a report needs either a digest or an error")
	}
	_, runs, err := s.findShape(pool, report.Shape)
	if err != nil {
		return err
	}
	for _, r := range runs {
		if !slices.Contains(report.Runs, r.ID) {
			continue
		}
		kind := wire.Kind_KIND_PARTITION
		if r.Status == sheaf.RunReducing {
			kind = wire.Kind_KIND_REDUCE
		}
		var c fsm.Body = &fsm.SetImageDigest{Run: string(r.ID), Kind: kind, Digest: report.Digest}
		if report.Error != "" {
			c = &fsm.RejectTask{Run: string(r.ID), Kind: kind, Error: report.Error}
		}
		if _, err := s.write(ctx, c); control.IgnoreStale(err) != nil { // another node may have pinned the image
			return err
		}
	}
	return nil
}

// PullSecret returns the login for the registry of a shape that a pool's pods need now. Kubernetes pulls their image, and not a client.
func (s *Server) PullSecret(pool, key string) ([]byte, error) {
	shape, runs, err := s.findShape(pool, key)
	if err != nil {
		return nil, err
	}
	snap := s.store.Snapshot()
	isGranted := slices.ContainsFunc(runs, func(r *state.Run) bool { return snap.MissingSecret(r.Job) == "" })
	if shape.PullSecret == "" || !isGranted {
		return nil, sheaf.NotFound.Errorf("no run of pool %s has a registry_secret for the shape %.64q", pool, key)
	}
	keys, err := s.keys()
	if err != nil {
		return nil, err
	}
	x := snap.Secret(shape.Namespace, shape.PullSecret)
	return keys.Open(rpc.SecretLabel(x.Namespace, x.Name), x.Sealed)
}

// findShape returns the shape with a key, and the unfinished runs of a pool's namespaces whose current task has it.
func (s *Server) findShape(name, key string) (shape sheaf.PodShape, runs []*state.Run, _ error) {
	snap := s.store.Snapshot()
	pool := snap.Pool(name)
	if pool == nil {
		return shape, nil, fsm.ErrNoPool(name)
	}
	for r := range snap.LiveRuns() {
		job := r.LocalJob()
		if r.Status == sheaf.RunReducing {
			job = r.Job.Reducing()
		}
		if own := sheaf.ShapeOf(job); pool.HasPods() && slices.Contains(pool.Namespaces, own.Namespace) && own.Key() == key {
			shape, runs = own, append(runs, r)
		}
	}
	return shape, runs, nil
}
