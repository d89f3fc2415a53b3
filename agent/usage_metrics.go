package agent

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// usageMetrics are counters by namespace. They come from the state, so they are the same on all servers and survive restarts.
var usageMetrics = []struct {
	name, help string
	value      func(sheaf.UsageTotals) float64
}{
	{"runs", "Submitted runs.", func(u sheaf.UsageTotals) float64 { return float64(u.Runs) }},
	{"attempts", "Attempts with a result.", func(u sheaf.UsageTotals) float64 { return float64(u.Attempts) }},
	{"lost_attempts", "Attempts that were lost without a result.", func(u sheaf.UsageTotals) float64 { return float64(u.Lost) }},
	{"stopped_attempts", "Attempts that were stopped without a result.", func(u sheaf.UsageTotals) float64 { return float64(u.Stopped) }},
	{"cpu_seconds", "Measured CPU time.", func(u sheaf.UsageTotals) float64 { return float64(u.CPUMs) / 1000 }},
	{"core_seconds", "Reserved cores, times wall time.", func(u sheaf.UsageTotals) float64 { return float64(u.MillicoreMs) / 1e6 }},
	{"memory_byte_seconds", "Reserved memory, times wall time.",
		func(u sheaf.UsageTotals) float64 { return float64(u.MemoryMiBMs) * (1 << 20) / 1000 }},
	{"device_seconds", "Reserved devices, times wall time.", func(u sheaf.UsageTotals) float64 { return float64(u.DeviceMs) / 1000 }},
	{"stored_bytes", "Size of sealed results.", func(u sheaf.UsageTotals) float64 { return float64(u.StoredBytes) }},
}

// collectUsage sends the usage of each namespace.
func collectUsage(snap *state.Snapshot, out chan<- prometheus.Metric) {
	sums := map[string]sheaf.UsageTotals{}
	for u := range snap.DailyUsage() {
		if u.Home != "" { // that region reports it
			continue
		}
		sum := sums[u.Namespace]
		sum.Add(u.Totals)
		sums[u.Namespace] = sum
	}
	for i, desc := range usageDescs() {
		for namespace, sum := range sums {
			out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, usageMetrics[i].value(sum), namespace)
		}
	}
}

// usageDescs describes usageMetrics, in the same order.
func usageDescs() (descs []*prometheus.Desc) {
	for _, m := range usageMetrics {
		descs = append(descs, prometheus.NewDesc("sheaf_usage_"+m.name+"_total", m.help, []string{"namespace"}, nil))
	}
	return descs
}
