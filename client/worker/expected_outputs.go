package worker

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// verifyExpected checks the outputs that the log places on this node, and reports to the servers which of them are missing.
func (w *Worker) verifyExpected(e *wire.Expected) {
	o := e.GetOutputs()
	if len(o.GetFirst()) != len(o.GetCount()) || len(o.GetFirst()) != len(o.GetAttempt()) {
		return
	}
	ctx := w.ctx
	w.goLimited(w.searches, func() {
		if ctx.Err() != nil {
			return
		}
		report, err := w.findMissing(e)
		if err != nil {
			w.log.Warn("cannot check committed outputs", "run", o.GetRun(), "error", err)
			return
		}
		if report == nil {
			return
		}
		n := uint32(0)
		for _, count := range report.Outputs.Count {
			n += count
		}
		w.log.Error("committed outputs are missing on this node", "run", o.GetRun(), "outputs", n, "reason", report.Reason)
		w.post(func() { w.send(&wire.FromClient{Body: &wire.FromClient_Lacking{Lacking: report}}) })
	})
}

// ReportMissingResult reports to the servers that the merged manifest of an attempt is missing.
func (w *Worker) ReportMissingResult(run sheaf.RunID, attempt uint32) {
	w.post(func() {
		w.verifyExpected(&wire.Expected{Outputs: &wire.Executions{Run: string(run)}, MergeAttempt: attempt})
	})
}

// findMissing lists the expected outputs that are not here. It returns nil if none are missing.
func (w *Worker) findMissing(e *wire.Expected) (*wire.Lacking, error) {
	o := e.GetOutputs()
	st, err := w.cfg.Store.Run(sheaf.RunID(o.GetRun()))
	if err != nil {
		return nil, err
	}
	report := &wire.Lacking{Outputs: &wire.Executions{Run: o.GetRun()}}
	if e.GetMergeAttempt() > 0 {
		reason, err := missingResult(st, e)
		if err != nil {
			return nil, err
		}
		if reason != "" {
			report.MergeAttempt, report.Reason = e.GetMergeAttempt(), reason
		}
	}
	spans := make([]store.Span, len(o.GetFirst()))
	for i, first := range o.GetFirst() {
		spans[i] = store.Span{First: int(first), Count: int(min(o.GetCount()[i], sheaf.MaxPartitions)), Attempt: o.GetAttempt()[i]}
	}
	out := report.Outputs
	err = st.Missing(spans, e.GetDigests(), func(k store.Key, reason string) {
		report.Reason = reason
		if n := len(out.First) - 1; n >= 0 && int(out.First[n]+out.Count[n]) == k.Partition && out.Attempt[n] == k.Attempt {
			out.Count[n]++
			return
		}
		out.First, out.Count, out.Attempt = append(out.First, uint32(k.Partition)), append(out.Count, 1), append(out.Attempt, k.Attempt)
	})
	if err != nil || len(out.First) == 0 && report.MergeAttempt == 0 {
		return nil, err
	}
	return report, nil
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
