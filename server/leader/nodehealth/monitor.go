package nodehealth

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// recheckInterval is how often avoided nodes are checked again without new results, since old failures decay.
const recheckInterval = 5 * time.Second

// Monitor is the Ledger of a term, with a lock and a clock. It raises an event when a node starts or stops being avoided.
type Monitor struct {
	control.Loop
	onRecovery func()
	reported   map[sheaf.NodeID]bool // nodes that an event has declared avoided; used only by Run

	mu     sync.Mutex
	ledger *Ledger
}

// NewMonitor returns a monitor without records. Run calls onRecovery after a node has stopped being avoided.
func NewMonitor(env control.Env, onRecovery func()) *Monitor {
	return &Monitor{Loop: control.NewLoop(env), onRecovery: onRecovery, reported: map[sheaf.NodeID]bool{}, ledger: New()}
}

// Ended records the results of partitions with their verdicts.
func (m *Monitor) Ended(results *wire.Results, answers *wire.Answers, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.ledger.Charges()
	run, node := sheaf.RunID(results.Run), sheaf.NodeID(results.RanOn())
	m.ledger.Succeeded(run, node, bytes.Count(answers.Verdict, []byte{byte(wire.Verdict_VERDICT_COMMITTED)}), now)
	pending, prepareFailed := m.ledger.HasPending(run), false
	for i, verdict := range answers.Verdict {
		switch wire.Verdict(verdict) {
		case wire.Verdict_VERDICT_COMMITTED:
			if pending {
				m.ledger.PartitionSucceeded(run, results.Partition[i], node, now)
			}
		case wire.Verdict_VERDICT_RECORDED:
			if len(results.Failure) <= i || sheaf.FailureKind(results.Failure[i]) == sheaf.FailPreempted {
				continue
			}
			kind := sheaf.FailureKind(results.Failure[i])
			if kind == sheaf.FailPrepare { // one failure for all executions that waited for it
				if prepareFailed {
					continue
				}
				prepareFailed = true
			}
			m.ledger.Failed(run, results.Partition[i], node, kind, now)
		}
	}
	if m.ledger.Charges() != before {
		m.Wake()
	}
}

// PrepareFailed records that a run could not be prepared on a node. A region that rejects a run follows its rules for that
// namespace, such as a quota or a secret, which says nothing about other runs.
func (m *Monitor) PrepareFailed(run sheaf.RunID, node sheaf.NodeID) {
	if sheaf.IsRegionNode(node) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledger.PrepareFailed(run, node, time.Now())
	m.Wake()
}

// NodeLost records that a node was lost, or came back without its executions.
func (m *Monitor) NodeLost(node sheaf.NodeID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledger.Lost(node, time.Now())
	m.Wake()
}

// Forget is [Ledger.Forget].
func (m *Monitor) Forget(run sheaf.RunID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ledger.Forget(run)
}

// Avoided returns the nodes that the scheduler avoids. The caller must not change the map.
func (m *Monitor) Avoided() map[sheaf.NodeID]Record {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ledger.Avoided(time.Now())
}

// Run raises the events until ctx is done.
func (m *Monitor) Run(ctx context.Context) error {
	return m.Reconcile(ctx, "cannot report which nodes fail too often", m.reportChanges)
}

func (m *Monitor) reportChanges(ctx context.Context) (time.Duration, error) {
	avoided, snap := m.Avoided(), m.Snapshot()
	for _, id := range slices.Sorted(maps.Keys(avoided)) {
		if m.reported[id] || snap.Node(id) == nil {
			continue
		}
		reason := avoided[id].Reason
		if err := m.raiseEvent(ctx, id, &fsm.ChangeNode_Tell{Avoided: true, Reason: reason}); err != nil {
			return 0, err
		}
		m.reported[id] = true
		m.Logger.Warn("avoiding a node that fails too often", "node", id, "because", reason)
	}
	for _, id := range slices.Sorted(maps.Keys(m.reported)) {
		if _, ok := avoided[id]; ok {
			continue
		}
		if err := m.raiseEvent(ctx, id, &fsm.ChangeNode_Tell{}); err != nil {
			return 0, err
		}
		delete(m.reported, id)
		m.Logger.Info("no longer avoiding a node", "node", id)
		m.onRecovery()
	}
	if len(avoided) > 0 {
		return recheckInterval, nil
	}
	return 0, nil
}

// raiseEvent logs an entry that changes no state but raises an event on every server.
func (m *Monitor) raiseEvent(ctx context.Context, id sheaf.NodeID, event *fsm.ChangeNode_Tell) error {
	_, err := m.Propose(ctx, &fsm.ChangeNode{Node: string(id), Change: &fsm.ChangeNode_Tell_{Tell: event}})
	return control.IgnoreStale(err) // the node may have been purged
}
