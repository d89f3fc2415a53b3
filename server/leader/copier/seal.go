package copier

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// seal is a merged manifest that a node wants sealed. Until then the log does not know it.
type seal struct {
	attempt uint32
	digest  table.Digest
	node    uint32
	// copy has synced it in this session.
	copy    sheaf.NodeID
	session uint64
}

func (s *seal) isCopied(snap *state.Snapshot) bool {
	n := snap.Node(s.copy)
	return n != nil && n.CanHold() && n.Session == s.session
}

// Seal returns the command for a request to seal a result, or nil while the run waits for copies. Call it again after each plan.
func (c *Core) Seal(snap *state.Snapshot, req *wire.SealResultRequest) *fsm.SealResult {
	command := &fsm.SealResult{Request: req}
	r, n := snap.Run(sheaf.RunID(req.Run)), snap.Node(sheaf.NodeID(req.Node))
	if r == nil || n == nil || r.Result.Sealed || !r.Merge.Valid(req.MergeAttempt, n.Number) || len(req.Digest) != len(table.Digest{}) {
		return command // the log has the verdict
	}
	if r.WouldSucceed() && fsm.NeedsCopies(snap.Protection(), r) {
		w := c.work(r.ID)
		if w.seal == nil || w.seal.attempt != req.MergeAttempt {
			w.seal, c.active[r.ID] = &seal{attempt: req.MergeAttempt, digest: table.Digest(req.Digest), node: n.Number}, true
		}
		if !w.seal.isCopied(snap) {
			return nil
		}
		command.Copy, command.CopySession = string(w.seal.copy), w.seal.session
	}
	if !fsm.MaySeal(snap.Protection(), r) {
		return nil
	}
	return command
}

// copySeal has the manifest of a valid merge copied.
func (v *visit) copySeal() {
	s := v.peek(v.run.ID).seal
	if s == nil || !v.run.Merge.Valid(s.attempt, s.node) || v.run.Result.Sealed {
		return
	}
	v.isUnfinished = true // the session of the copy may end
	if v.role(v.run, s.node) < leaving || s.isCopied(v.snap) {
		return
	}
	k := runTask{v.run, task{source: s.node}}
	v.add(k, attempt{state.MergedManifest, s.attempt}, s.digest)
	if b := v.open[k]; b != nil {
		b.isSeal = true
		delete(v.open, k)
	}
}
