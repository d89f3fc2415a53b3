// Package audit reports committed outputs that the servers place on this node, but that are missing or corrupt.
package audit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Auditor compares the servers' expectations with the store. Its Report methods may be called from any goroutine.
type Auditor struct {
	loop  *loop.Loop
	link  *uplink.Link
	store *store.Store
	turn  chan struct{} // a semaphore: one check runs at a time
}

// New returns an auditor of a store.
func New(l *loop.Loop, link *uplink.Link, st *store.Store) *Auditor {
	return &Auditor{loop: l, link: link, store: st, turn: make(chan struct{}, 1)}
}

// ReportMissing reports an output that a reader could not read. Without a session it does nothing: the next reader will notice again.
func (a *Auditor) ReportMissing(run sheaf.RunID, partition int, attempt uint32, reason string) {
	a.loop.Log.Error("cannot read a committed output; reporting it to the servers",
		"run", run, "partition", partition, "attempt", attempt, "reason", reason)
	outputs := &wire.Executions{Run: string(run)}
	outputs.Add(partition, attempt)
	a.send(&wire.Lacking{Outputs: outputs, Reason: reason})
}

// ReportMissingResult reports the merged manifest of an attempt, if it is really missing, or differs from a digest that may be nil.
func (a *Auditor) ReportMissingResult(run sheaf.RunID, attempt uint32, digest []byte) {
	a.loop.Post(func() {
		a.Verify(&wire.Expected{Outputs: &wire.Executions{Run: string(run)}, MergeAttempt: attempt, MergedDigest: digest})
	})
}

// Verify checks the expected outputs in the background, and reports the missing ones. It must be called on the loop.
func (a *Auditor) Verify(e *wire.Expected) {
	outputs := e.GetOutputs()
	spans := len(outputs.GetFirst())
	if len(outputs.GetCount()) != spans || len(outputs.GetAttempt()) != spans {
		a.loop.Log.Warn("cannot check committed outputs: the servers' list is malformed", "run", outputs.GetRun(),
			"first", spans, "count", len(outputs.GetCount()), "attempt", len(outputs.GetAttempt()))
		return
	}
	a.loop.GoLimited(a.turn, func() {
		if a.loop.Stopping() {
			return
		}
		report, err := a.FindMissing(e)
		if err != nil {
			a.loop.Log.Warn("cannot check committed outputs", "run", outputs.GetRun(), "error", err)
			return
		}
		if len(report.Outputs.First) == 0 && report.MergeAttempt == 0 {
			return
		}
		var missing uint32
		for _, count := range report.Outputs.Count {
			missing += count
		}
		a.loop.Log.Error("committed outputs are missing on this node", "run", outputs.GetRun(), "outputs", missing, "reason", report.Reason)
		a.send(report)
	})
}

func (a *Auditor) send(report *wire.Lacking) {
	a.loop.Post(func() { a.link.Send(&wire.FromClient{Body: &wire.FromClient_Lacking{Lacking: report}}) })
}

// FindMissing lists the expected outputs that are not in the store. Their columns must be even. It may be called from any goroutine.
func (a *Auditor) FindMissing(e *wire.Expected) (*wire.Lacking, error) {
	outputs := e.GetOutputs()
	st, err := a.store.Run(sheaf.RunID(outputs.GetRun()))
	if err != nil {
		return nil, err
	}
	report := &wire.Lacking{Outputs: &wire.Executions{Run: outputs.GetRun()}}
	if e.GetMergeAttempt() > 0 {
		reason, err := missingResult(st, e)
		if err != nil {
			return nil, err
		}
		if reason != "" {
			report.MergeAttempt, report.Reason = e.GetMergeAttempt(), reason
		}
	}
	err = st.Missing(transfer.Spans(outputs), e.GetDigests(), func(k store.Key, reason string) {
		report.Reason = reason
		report.Outputs.Add(k.Partition, k.Attempt)
	})
	return report, err
}

// missingResult returns why the expected merged manifest is not here; "" if it is.
func missingResult(st *store.Run, e *wire.Expected) (reason string, err error) {
	f, err := st.OpenMerged(e.GetMergeAttempt())
	if sheaf.ClassOf(err) == sheaf.NotFound || errors.Is(err, fs.ErrNotExist) {
		return "the merged manifest is gone", nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close()
	if len(e.GetMergedDigest()) != sha256.Size {
		return "", nil
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return "", fmt.Errorf("read the merged manifest: %w", err)
	}
	if [sha256.Size]byte(sum.Sum(nil)) != [sha256.Size]byte(e.GetMergedDigest()) {
		return "the merged manifest is that of another merge", nil
	}
	return "", nil
}
