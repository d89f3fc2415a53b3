package worker

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/session"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minRateReportInterval is the minimum time between two heartbeats that a change of rate causes; within it a rate is noise.
	minRateReportInterval = 200 * time.Millisecond
	// rateChange is the relative change of a rate that is reported immediately.
	rateChange = 0.25
	// minHeartbeatInterval applies to very short leases.
	minHeartbeatInterval = 50 * time.Millisecond
)

// upstream is the loop's connection to the leader.
type upstream struct {
	out               *session.Outbox // nil without a stream
	session           uint64          // of the session
	welcomed          bool            // Welcome has arrived on out's stream
	lease             time.Duration
	prepared          []*wire.PrepareResult // not sent yet
	deleted           []string              // runs whose deletion is to be confirmed
	lastHeartbeat     time.Time
	sequence          uint64
	rates             map[sheaf.RunID]float64 // as last reported
	rejection         string                  // why the node rejects work
	reportedRejection string                  // rejection, as last reported
	pauses            int                     // number of hosts that throttle this node, as last reported
}

func (w *Worker) send(m *wire.FromClient) {
	if w.upstream.out != nil && w.upstream.welcomed {
		w.upstream.out.Add(m)
	}
}

// sendResults sends durable results, one message a run. Without a stream it does nothing: after the next
// Welcome the core has them sent again.
func (w *Worker) sendResults(list []*execution.Result) {
	if w.cfg.Transient && len(list) > 0 {
		list = w.push(list)
	}
	if len(list) == 0 || w.upstream.out == nil || !w.upstream.welcomed {
		return
	}
	for _, m := range execution.Columns(list, w.cfg.Node.NodeID, w.upstream.session) {
		w.send(&wire.FromClient{Body: &wire.FromClient_Results{Results: m}})
	}
}

// sendPrepared sends the results of preparations.
func (w *Worker) sendPrepared() {
	if w.upstream.out == nil || !w.upstream.welcomed {
		return
	}
	for _, p := range w.upstream.prepared {
		w.send(&wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: p}})
	}
	w.upstream.prepared = nil
}

// repeatPrepared reports the digests of images and modules again for runs without a digest from the servers:
// the first report may have been lost with the last stream.
func (w *Worker) repeatPrepared() {
	reported := map[string]bool{}
	for _, p := range w.upstream.prepared {
		reported[p.GetRun()] = true
	}
	for r := range w.core.Runs {
		if d := runState(r); d.digest != "" && d.spec.GetImageDigest() == "" && r.Active() && !reported[string(r.ID)] {
			w.upstream.prepared = append(w.upstream.prepared,
				&wire.PrepareResult{Run: string(r.BaseID()), Digest: d.digest, Warning: d.warning, Kind: r.Kind()})
		}
	}
}

// report reports running executions.
func (w *Worker) report(list []*execution.Execution) {
	byRun := map[*execution.Run]*wire.Executions{}
	for _, x := range list {
		if t := ensureTask(x); runState(x.Run).store != nil {
			w.openLogs(x, t) // so that readers who follow its log find it
		}
		m := byRun[x.Run]
		if m == nil || m.Generation != x.Generation {
			m = &wire.Executions{Run: string(x.Run.BaseID()), Generation: x.Generation, Kind: x.Kind}
			byRun[x.Run] = m
			defer w.send(&wire.FromClient{Body: &wire.FromClient_Running{Running: m}})
		}
		m.First, m.Count, m.Attempt = append(m.First, x.Partition), append(m.Count, 1), append(m.Attempt, x.Attempt)
	}
}

// setRejecting reports that the node rejects work, or with nil that it accepts work again.
func (w *Worker) setRejecting(err error) {
	if w.shutdown != nil {
		return
	}
	w.core.SetRejecting(err != nil)
	w.upstream.rejection = ""
	if err != nil {
		w.upstream.rejection = execution.Clip(err.Error(), execution.MaxMessage)
		severity := slog.LevelError
		if isNoSpace(err) && w.cfg.StopsOnFullDisk {
			severity = slog.LevelWarn // it recovers, or its command reports the error
			w.noteNoSpace(err)
		}
		w.log.Log(w.ctx, severity, "not accepting new work", "error", err)
	} else {
		w.log.Info("accepting new work again")
	}
	w.heartbeat(true)
}

// rejection returns why the node takes no work, or "".
func (w *Worker) rejection() string { return cmp.Or(w.upstream.rejection, w.pusher.backlog) }

// heartbeat reports rates and requests the next lease: every third of a lease, and sooner when a rate changes much or force is set.
func (w *Worker) heartbeat(force bool) {
	if w.upstream.out == nil || !w.upstream.welcomed {
		return
	}
	since := w.now.Sub(w.upstream.lastHeartbeat)
	pauses := w.pauses()
	due := since >= max(w.upstream.lease/3, minHeartbeatInterval) || w.upstream.reportedRejection != w.rejection() ||
		since >= minRateReportInterval && w.upstream.pauses != len(pauses)
	if !force && !due && (since < minRateReportInterval || !w.ratesChanged()) {
		return
	}
	w.upstream.sequence++
	p := &wire.Pulse{Sequence: w.upstream.sequence, Rate: w.core.Rate(), Error: w.rejection(), Held: w.cachedBytes(), Pauses: pauses}
	w.upstream.rates = map[sheaf.RunID]float64{}
	for r := range w.core.Runs {
		if !r.Active() || r.Kind() != wire.Kind_KIND_PARTITION {
			continue
		}
		p.Runs = append(p.Runs, &wire.RunRate{Run: string(r.ID), Rate: r.Rate(), Slots: uint32(w.core.Slots(r))})
		w.upstream.rates[r.ID] = r.Rate()
	}
	w.upstream.lastHeartbeat, w.upstream.reportedRejection, w.upstream.pauses = w.now, w.rejection(), len(pauses)
	w.send(&wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: p}})
}

// maxOrigins bounds the origins in a heartbeat; those with the most bytes are reported.
const maxOrigins = 64

// cachedBytes lists the cached bytes by origin.
func (w *Worker) cachedBytes() []*wire.Held {
	if w.cfg.CachedBytes == nil {
		return nil
	}
	var list []*wire.Held
	for origin, bytes := range w.cfg.CachedBytes() {
		list = append(list, &wire.Held{Origin: origin, Bytes: bytes})
	}
	slices.SortFunc(list, func(a, b *wire.Held) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Origin, b.Origin))
	})
	return list[:min(len(list), maxOrigins)]
}

// maxPauses bounds the throttling hosts in a heartbeat.
const maxPauses = 16

// pauses lists the hosts that throttle this node.
func (w *Worker) pauses() []*wire.Pause {
	if w.cfg.Paused == nil {
		return nil
	}
	var list []*wire.Pause
	for _, p := range w.cfg.Paused() {
		if wait := p.Until.Sub(w.now); wait > 0 && len(list) < maxPauses {
			list = append(list, &wire.Pause{Host: p.Host, WaitMs: uint64(wait.Milliseconds()), Reason: p.Reason})
		}
	}
	return list
}

func (w *Worker) ratesChanged() bool {
	for r := range w.core.Runs {
		reported, known := w.upstream.rates[r.ID]
		if !r.Active() || r.Kind() != wire.Kind_KIND_PARTITION {
			continue
		}
		if !known || math.Abs(r.Rate()-reported) > rateChange*max(r.Rate(), reported, 1) {
			return true
		}
	}
	return false
}
