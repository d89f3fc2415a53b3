package server

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/leader/copier"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Copies reports what has fewer than two copies. Only the leader knows why.
func (s *Server) Copies() (sheaf.CopyReport, error) {
	t, err := s.currentTerm()
	if err != nil {
		return sheaf.CopyReport{}, err
	}
	return reportCopies(t), nil
}

func reportCopies(t *leader.Term) (report sheaf.CopyReport) {
	t.Copier.Read(func(core *copier.Core, snap *state.Snapshot, nowMs int64) { report = core.Report(snap, nowMs) })
	report.Lost = copier.FindLosses(t.Snapshot())
	return report
}

// RunCopies returns how many outputs of a finished run have only one copy. It returns nil if the run gets no second ones, and on followers.
func (s *Server) RunCopies(snap *state.Snapshot, r *state.Run) *sheaf.SingleCopies {
	t := s.term.Load()
	if t == nil || !r.Status.Terminal() || r.Partitions == nil || !snap.KeepsTwo(r) || !copier.MakesCopies(snap) {
		return nil
	}
	count, example := copier.CountSingle(snap, r)
	if count == 0 && r.IsExpired() {
		return nil
	}
	single := &sheaf.SingleCopies{Outputs: count}
	if count > 0 {
		t.Copier.Read(func(core *copier.Core, _ *state.Snapshot, nowMs int64) {
			single.Code, single.Reason = core.Explain(snap, example, nowMs)
		})
	}
	if single.Code == sheaf.CopyPending && r.OneCopy != "" {
		single.Code, single.Reason = sheaf.CopyWaived, "the run could not wait ("+r.OneCopy+"); "+single.Reason
	}
	return single
}

// copyWaits returns what a run waits for, if that is its copies.
func copyWaits(t *leader.Term, r *state.Run) (waits []string) {
	if r.Status != sheaf.RunMerging {
		return nil
	}
	t.Copier.Read(func(core *copier.Core, snap *state.Snapshot, nowMs int64) {
		if reason := core.WaitReason(snap, r, nowMs); reason != "" {
			waits = []string{reason}
		}
	})
	return waits
}

var (
	metricLost = prometheus.NewDesc("sheaf_results_lost",
		"Finished runs, and uploads, with files of which no client that is up has a copy; on the leader.", []string{"kind"}, nil)
	metricSingle = prometheus.NewDesc("sheaf_outputs_single_copy",
		"Outputs of finished runs, and packs of uploads, that are on only one client; on the leader.", []string{"reason"}, nil)
	metricSingleAge = prometheus.NewDesc("sheaf_outputs_single_copy_oldest_seconds",
		"How long the leader has known of the first of them.", nil, nil)
)

func newCopiedCounter() *prometheus.CounterVec {
	copied := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "sheaf_copied_bytes_total", Help: "Bytes that clients have copied from each other while this server led.",
	}, []string{"purpose"})
	for _, purpose := range []string{"run", "drain", "repair"} {
		copied.WithLabelValues(purpose)
	}
	return copied
}

func collectCopies(t *leader.Term, out chan<- prometheus.Metric) {
	report := reportCopies(t)
	out <- prometheus.MustNewConstMetric(metricLost, prometheus.GaugeValue, float64(report.Lost.Runs), "run")
	out <- prometheus.MustNewConstMetric(metricLost, prometheus.GaugeValue, float64(report.Lost.Uploads), "upload")
	counts := map[string]int{sheaf.CopyPending: 0}
	for _, x := range report.Reasons {
		counts[x.Code] = x.Outputs
	}
	for code, count := range counts {
		out <- prometheus.MustNewConstMetric(metricSingle, prometheus.GaugeValue, float64(count), code)
	}
	out <- prometheus.MustNewConstMetric(metricSingleAge, prometheus.GaugeValue, time.Duration(report.Oldest).Seconds())
}
