package server

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// PutPool creates or replaces a pool.
func (s *Server) PutPool(ctx context.Context, pool sheaf.Pool) error {
	pool = pool.WithDefaults()
	if err := pool.Validate(); err != nil {
		return err
	}
	encoded, err := json.Marshal(pool)
	if err != nil {
		return fmt.Errorf("encode the pool: %w", err)
	}
	_, err = s.write(ctx, &fsm.SetOperator{Pool: &fsm.WritePool{Name: pool.Name, PoolJson: encoded}})
	return err
}

// DeletePool deletes a pool. Its nodes and join tokens stay.
func (s *Server) DeletePool(ctx context.Context, name string) error {
	_, err := s.write(ctx, &fsm.SetOperator{Pool: &fsm.WritePool{Name: name, Delete: true}})
	return err
}

// Pools returns the pools with their demand, which only the leader knows. They name only runs of the namespaces that visible accepts.
func (s *Server) Pools(visible func(namespace string) bool) ([]sheaf.PoolStatus, error) {
	t, err := s.currentTerm()
	if err != nil {
		return nil, err
	}
	return t.Evaluator.Pools(visible), nil
}

// Pool is like Pools, for one pool.
func (s *Server) Pool(name string, visible func(namespace string) bool) (sheaf.PoolStatus, error) {
	pools, err := s.Pools(visible)
	if err != nil {
		return sheaf.PoolStatus{}, err
	}
	for _, p := range pools {
		if p.Name == name {
			return p, nil
		}
	}
	return sheaf.PoolStatus{}, fsm.ErrNoPool(name)
}

// ReportLauncher keeps the report of a pool's launcher in the leader's memory.
func (s *Server) ReportLauncher(pool string, report sheaf.LauncherReport) error {
	t, err := s.currentTerm()
	if err != nil {
		return err
	}
	if t.Snapshot().Pool(pool) == nil {
		return fsm.ErrNoPool(pool)
	}
	t.Evaluator.ReportLauncher(pool, report)
	return nil
}

// ReportEnded ends the lease of a pool's node whose process is gone.
func (s *Server) ReportEnded(ctx context.Context, pool string, ended sheaf.EndedLaunch) error {
	t, err := s.currentTerm()
	if err != nil {
		return err
	}
	for n := range t.Snapshot().Nodes() {
		if n.Transient != nil && n.Transient.Pool == pool && ended.Launch != "" && n.Attributes[sheaf.LaunchAttribute] == ended.Launch {
			return t.Liveness.Ended(ctx, n, ended)
		}
	}
	return nil // it has left in order, or never joined
}
