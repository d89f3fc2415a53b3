package fsm

import (
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// writePool stores or deletes a pool. The leader has validated it.
func (s *step) writePool(c *WritePool) error {
	old := s.Pool(c.Name)
	if c.Delete {
		if old == nil {
			return ErrNoPool(c.Name)
		}
		s.DeletePool(old)
		return nil
	}
	pool := &state.Pool{Modified: s.Index()}
	if err := json.Unmarshal(c.PoolJson, &pool.Pool); err != nil || pool.Name != c.Name || c.Name == "" {
		return sheaf.Invalid.Errorf("the description of pool %.64q is invalid", c.Name)
	}
	if old == nil && len(s.Pools()) >= sheaf.MaxPools {
		return sheaf.TooLarge.New("there are too many pools").WithLimitf("%d", sheaf.MaxPools).
			WithHint("delete unused ones with `agent pool delete POOL`")
	}
	if err := s.checkNamespaces(pool.Namespaces); err != nil {
		return err
	}
	s.PutPool(pool)
	if s.Level() >= level.Pods && (old == nil || old.Fingerprint() != pool.Fingerprint()) {
		s.retireNodes(pool.Name)
	}
	return nil
}

// retireNodes keeps further work off the nodes that a pool's launcher has started. Nobody would replace the other nodes.
func (s *step) retireNodes(pool string) {
	for _, old := range s.Nodes() {
		if old.Transient != nil && old.Transient.Pool == pool && old.Attributes[sheaf.LaunchAttribute] != "" && !old.Retired {
			n := *old
			n.Retired = true
			s.PutNode(&n)
		}
	}
}

// retireLateNode does so for a new node whose pool has changed while it was starting.
func (s *step) retireLateNode(n *state.Node) {
	if n.Transient == nil || s.Level() < level.Pods {
		return
	}
	if pool := s.Pool(n.Transient.Pool); pool != nil && sheaf.HasOtherRevision(n.Attributes[sheaf.LaunchAttribute], pool.Fingerprint()) {
		n.Retired = true
	}
}

func (s *step) rejectTask(c *RejectTask) error {
	r := s.Run(sheaf.RunID(c.Run))
	if r == nil {
		return s.runNotFound(c.Run)
	}
	isCurrent := (c.Kind == wire.Kind_KIND_REDUCE) == (r.Status == sheaf.RunReducing) && r.Status != sheaf.RunMerging
	if isCurrent && !r.Status.Terminal() && r.Stop == state.StopNone {
		s.failPrepare(r, ": "+truncate(c.Error, maxMessage))
		s.advance(r)
	}
	return nil
}

// ErrNoPool returns the error for a pool that is not stored.
func ErrNoPool(name string) error {
	return sheaf.NotFound.Errorf("there is no pool %.64q", name).WithField("pool").
		WithHint("`agent pool list` lists the pools, and `agent pool apply FILE` stores one")
}

// countPoolFailure counts a failure to prepare a run against the pool of its node, whose mark is m, and returns the pool's count. Nodes
// come and go, so their own counts would never end. Failures during the delay after the last one are the same failure on other nodes.
func (s *step) countPoolFailure(marks []state.PrepareMark, m *state.PrepareMark, pool string) uint32 {
	count := uint32(1)
	if i := slices.IndexFunc(marks, func(x state.PrepareMark) bool { return x.Pool == pool }); i >= 0 {
		last := &marks[i]
		if last != m && s.TimeMs() < last.NotBeforeMs {
			return last.PoolAttempts
		}
		count += last.PoolAttempts
		last.Pool, last.PoolAttempts = "", 0
	}
	m.Pool, m.PoolAttempts = pool, count
	return count
}

// clearPoolFailures forgets the failures of a node's pool to prepare a run, after a success on that node.
func clearPoolFailures(r *state.RunTxn, n *state.Node) {
	if len(r.Prepare) == 0 || n.Transient == nil {
		return
	}
	if i := slices.IndexFunc(r.Prepare, func(m state.PrepareMark) bool { return m.Pool == n.Transient.Pool }); i >= 0 {
		marks := slices.Clone(r.Prepare)
		marks[i].Pool, marks[i].PoolAttempts = "", 0
		r.Change().Prepare = marks
	}
}
