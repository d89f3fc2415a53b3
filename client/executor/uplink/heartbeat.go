package uplink

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minRateReportInterval is the minimum time between two heartbeats that a change of rate causes. Within it, a rate is noise.
	minRateReportInterval = 200 * time.Millisecond
	// fetchReportInterval is how often the progress of downloads is reported.
	fetchReportInterval = time.Second
	// rateChange is the relative change of a rate that is reported immediately.
	rateChange = 0.25
	// minHeartbeatInterval applies to very short leases.
	minHeartbeatInterval = 50 * time.Millisecond
	// maxOrigins bounds the origins in a heartbeat. Those with the most bytes are reported.
	maxOrigins = 64
	// maxPauses bounds the throttling hosts in a heartbeat.
	maxPauses = 16
)

// heartbeat is what a heartbeat has reported.
type heartbeat struct {
	sequence   uint64
	sent       time.Time
	rates      map[sheaf.RunID]float64
	slots      map[sheaf.RunID]slotReport
	problem    string
	pauses     int // hosts that throttle this node
	isFetching bool
}

// slotReport is what a heartbeat has reported of a run's width.
type slotReport struct {
	slots     int
	isSettled bool
}

// ReportSlots sends a heartbeat if the measured slots of a run have changed much. If they have doubled, that is urgent: the node has only
// so much of the run queued.
func (l *Link) ReportSlots() {
	core, mayReport := l.loop.Core, l.loop.Now.Sub(l.last.sent) >= minRateReportInterval
	for r := range core.Runs {
		if !hasRate(r) || !r.IsMeasured() {
			continue
		}
		slots, last := core.Slots(r), l.last.slots[r.ID]
		hasChanged := math.Abs(float64(slots-last.slots)) > rateChange*float64(last.slots) || core.Width(r).GetSettled() != last.isSettled
		if slots >= 2*last.slots || hasChanged && mayReport {
			l.Heartbeat()
			return
		}
	}
}

// Heartbeat reports the node's state now, and requests the next lease.
func (l *Link) Heartbeat() {
	if !l.Connected() {
		return
	}
	core := l.loop.Core
	m := &wire.Pulse{Sequence: l.last.sequence + 1, Rate: core.Rate(), Error: l.problem(), Held: l.cachedBytes(), Pauses: l.pauses()}
	m.Reached = l.cfg.WasReached != nil && l.cfg.WasReached()
	if l.cfg.Preparing != nil {
		m.Preparing = l.cfg.Preparing()
	}
	m.Fetching = l.fetching()
	rates, slots := map[sheaf.RunID]float64{}, map[sheaf.RunID]slotReport{}
	for r := range core.Runs {
		if hasRate(r) {
			x := &wire.RunRate{Run: string(r.ID), Rate: r.Rate(), Slots: uint32(core.Slots(r)), Width: core.Width(r)}
			m.Runs = append(m.Runs, x)
			rates[r.ID], slots[r.ID] = x.Rate, slotReport{int(x.Slots), x.Width.GetSettled()}
		}
	}
	l.last = heartbeat{sequence: m.Sequence, sent: l.loop.Now, rates: rates, slots: slots, problem: m.Error,
		pauses: len(m.Pauses), isFetching: len(m.Fetching) > 0}
	l.Send(&wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: m}})
}

// Lease handles the leader's reply to a heartbeat.
func (l *Link) Lease(m *wire.Lease) {
	l.lease = time.Duration(m.GetLeaseMs()) * time.Millisecond
	l.loop.Core.Lease(l.loop.Now.Add(l.lease))
	l.loop.Core.SetBatchDelay(time.Duration(m.GetGatherMs()) * time.Millisecond)
	l.departure.ack(m.GetSequence())
}

// heartbeatDue reports whether a third of the lease has passed, or the last heartbeat is out of date.
func (l *Link) heartbeatDue() bool {
	age := l.loop.Now.Sub(l.last.sent)
	switch {
	case age >= max(l.lease/3, minHeartbeatInterval), l.last.problem != l.problem():
		return true
	case age < minRateReportInterval:
		return false
	case age >= fetchReportInterval && (l.last.isFetching || len(l.fetching()) > 0):
		return true
	}
	return l.last.pauses != len(l.pauses()) || l.ratesChanged()
}

func hasRate(r *execution.Run) bool { return r.Active() && r.Kind() == wire.Kind_KIND_PARTITION }

func (l *Link) ratesChanged() bool {
	for r := range l.loop.Core.Runs {
		if !hasRate(r) {
			continue
		}
		reported, known := l.last.rates[r.ID]
		if !known || math.Abs(r.Rate()-reported) > rateChange*max(r.Rate(), reported, 1) {
			return true
		}
	}
	return false
}

func (l *Link) fetching() []*wire.Fetching {
	if l.cfg.Fetching == nil {
		return nil
	}
	return l.cfg.Fetching()
}

// cachedBytes lists the cached bytes by origin.
func (l *Link) cachedBytes() []*wire.Held {
	if l.cfg.CachedBytes == nil {
		return nil
	}
	var list []*wire.Held
	for origin, bytes := range l.cfg.CachedBytes() {
		list = append(list, &wire.Held{Origin: origin, Bytes: bytes})
	}
	slices.SortFunc(list, func(a, b *wire.Held) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Origin, b.Origin))
	})
	return list[:min(len(list), maxOrigins)]
}

// pauses lists the hosts that throttle this node.
func (l *Link) pauses() []*wire.Pause {
	if l.cfg.Paused == nil {
		return nil
	}
	var list []*wire.Pause
	for _, p := range l.cfg.Paused() {
		remaining := p.Until.Sub(l.loop.Now)
		if remaining > 0 && len(list) < maxPauses {
			list = append(list, &wire.Pause{Host: p.Host, WaitMs: uint64(remaining.Milliseconds()), Reason: p.Reason})
		}
	}
	return list
}
