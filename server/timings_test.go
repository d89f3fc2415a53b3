package server_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/sheaf"
)

// gatherMetrics returns the values of a server's metrics by name and labels; of a histogram, the number of its values.
func gatherMetrics(t *testing.T, c prometheus.Collector) map[string]float64 {
	t.Helper()
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(c)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			name := f.GetName()
			for _, l := range m.Label {
				name += " " + l.GetValue()
			}
			switch f.GetType().String() {
			case "HISTOGRAM":
				all[name] = float64(m.Histogram.GetSampleCount())
			case "COUNTER":
				all[name] = m.Counter.GetValue()
			default:
				all[name] = m.Gauge.GetValue()
			}
		}
	}
	return all
}

// TestTimings: the leader counts each partition that waited once, however often it is placed again, and each run.
func TestTimings(t *testing.T) {
	h := startHost(t, "", "")
	newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.attempt == 1 && w.partition%4 == 0 {
			return sheaf.OutcomeFailed
		}
		return sheaf.OutcomeSucceeded
	}).connect(nil)
	h.submit(t, "r", job(count(40)))
	h.awaitStatus(t, "r", sheaf.RunSucceeded)
	h.submit(t, "one", job(count(1)))
	h.awaitStatus(t, "one", sheaf.RunSucceeded)
	got := gatherMetrics(t, h.Metrics())
	for name, want := range map[string]float64{
		"sheaf_partition_wait_seconds": 41, "sheaf_partition_placements_total new": 41, "sheaf_partition_placements_total again": 11,
		"sheaf_partition_placements_total backup": 0, "sheaf_partition_attempts_total succeeded": 41,
		"sheaf_partition_attempts_total failed": 11,
		"sheaf_run_duration_seconds succeeded":  2, "sheaf_run_duration_seconds failed": 0,
		"sheaf_server_leader": 1, "sheaf_server_voters": 1, "sheaf_server_last_contact_seconds": 0,
	} {
		if value, ok := got[name]; !ok || value != want {
			t.Errorf("%s: got %v, want %v", name, value, want)
		}
	}
}
