package holder

import (
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Room returns how many bytes of copies a node takes, or else why it takes none, as in "has no data directory".
type Room func(isRepair bool) (bytes int64, rejection string)

// Fetch copies outputs from another node, and replies to the leader when the copies are durable.
func (h *Holder) Fetch(f *wire.Fetch, dial func(address string) (wire.NodesClient, error), room Room) {
	send := func(reply *wire.Fetched) {
		if !h.loop.Stopping() {
			h.loop.Post(func() { h.link.Send(&wire.FromClient{Body: &wire.FromClient_Fetched{Fetched: reply}}) })
		}
	}
	shed := h.shed
	h.loop.GoLimited(h.fetches, func() {
		select {
		case <-shed: // or it would find here what is about to be deleted
		case <-h.loop.Context().Done():
			return
		}
		bytes, rejection := room(f.GetIsRepair())
		if h.space.IsAwaited() {
			rejection = "is full"
		}
		if rejection != "" {
			send(&wire.Fetched{Id: f.GetId(), Refusal: rejection, Error: "it " + rejection})
			return
		}
		t := &transfer.Transfer{Fetch: f, Store: h.store, Peer: dial, Locks: &h.locks, Room: bytes, Reclaim: h.space.Make, Progress: send}
		send(t.Do(h.loop.Context()))
	})
}

// Shed deletes what the log no longer places here.
func (h *Holder) Shed(m *wire.Shed) {
	run, remove := sheaf.RunID(m.GetOutputs().GetRun()), func() error { return h.deleteAttempts(m) }
	if m.GetWhole() {
		remove = h.detach(run, m.GetOutputs().GetGeneration())
	}
	earlier, done := h.shed, make(chan struct{})
	h.shed = done
	h.loop.Go(func() {
		defer close(done)
		<-earlier
		if err := remove(); err != nil {
			h.loop.Log.Warn("cannot delete copies that the servers have dropped", "run", run, "error", err)
		}
	})
}

// detach empties a run immediately, before the work of a retry can follow, and returns what frees its space. It spares a run that has such
// work here already.
func (h *Holder) detach(run sheaf.RunID, generation uint32) (remove func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	core := h.loop.Core
	if h.retried[run] > generation || core.Run(run) != nil || core.Run(execution.RunKey(run, wire.Kind_KIND_REDUCE)) != nil {
		return func() error { return nil }
	}
	delete(h.retried, run)
	remove, err := h.store.DetachRun(run)
	if err != nil {
		return func() error { return err }
	}
	return remove
}

func (h *Holder) noteGeneration(r *wire.Results) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if run := sheaf.RunID(r.Run); r.Generation > max(h.retried[run], 1) {
		h.retried[run] = r.Generation
	}
}

func (h *Holder) deleteAttempts(m *wire.Shed) error {
	st, err := h.store.Run(sheaf.RunID(m.GetOutputs().GetRun()))
	if err != nil {
		return err
	}
	for partition, attempt := range m.GetOutputs().All() {
		k := store.Key{Partition: partition, Attempt: attempt}
		st.DropLogs(k)
		if err := st.DeleteOutput(k); err != nil {
			return err
		}
	}
	if m.GetMergeAttempt() > 0 {
		return st.DeleteMerged(m.GetMergeAttempt())
	}
	return nil
}
