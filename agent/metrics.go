package agent

import (
	"sync"
	"time"

	metrics "github.com/hashicorp/go-metrics"
	prom "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Metrics of the state, computed when they are read. None is labelled by run or partition, so that a million of either
// add no series.
var (
	metricRuns       = prometheus.NewDesc("sheaf_runs", "Number of runs by status.", []string{"status"}, nil)
	metricPartitions = prometheus.NewDesc("sheaf_partitions", "Number of partitions by state. Running partitions count as assigned.",
		[]string{"state"}, nil)
	metricRunning = prometheus.NewDesc("sheaf_partitions_running",
		"Number of partitions that clients report running. Only on the leader.", nil, nil)
	metricReady = prometheus.NewDesc("sheaf_partitions_ready",
		"Number of pending partitions, splits, reduces and merges of runs that are neither paused nor waiting for other runs.", nil, nil)
	metricRate = prometheus.NewDesc("sheaf_partitions_per_second",
		"Recent number of partitions that end per second, over all runs. Only on the leader.", nil, nil)
)

// stateServer is the part of a server that the collector uses.
type stateServer interface {
	Snapshot() *state.Snapshot
	RunProgress(sheaf.RunID) (running int, rate float64)
}

// stateCollector counts runs and partitions of a snapshot.
type stateCollector struct{ server stateServer }

// Describe implements prometheus.Collector.
func (stateCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range append(usageDescs(), metricRuns, metricPartitions, metricRunning, metricReady, metricRate) {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c stateCollector) Collect(out chan<- prometheus.Metric) {
	runs := map[sheaf.RunStatus]int{
		sheaf.RunPending: 0, sheaf.RunSplitting: 0, sheaf.RunRunning: 0, sheaf.RunReducing: 0, sheaf.RunMerging: 0, sheaf.RunSucceeded: 0,
		sheaf.RunFailed: 0, sheaf.RunCancelled: 0,
	}
	var all sheaf.PartitionCounts
	running, ready, rate := 0, 0, 0.0
	for r := range c.server.Snapshot().Runs() {
		if r.Share != nil || r.IsPack() {
			continue // its home region counts a share
		}
		runs[r.Status]++
		p := r.Counts()
		all.Pending += p.Pending
		all.Assigned += p.Assigned + p.Running
		all.Succeeded += p.Succeeded
		all.Failed += p.Failed
		all.Cancelled += p.Cancelled
		all.Reused += p.Reused
		if !r.Status.Terminal() {
			n, perSecond := c.server.RunProgress(r.ID)
			running, rate = running+n, rate+perSecond
			if !r.Adjustments.Paused && len(r.WaitsFor) == 0 {
				ready += readyExecutions(r)
			}
		}
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	for status, n := range runs {
		gauge(metricRuns, float64(n), string(status))
	}
	for state, n := range map[sheaf.PartitionState]int{
		sheaf.PartitionPending: all.Pending, sheaf.PartitionAssigned: all.Assigned, sheaf.PartitionSucceeded: all.Succeeded,
		sheaf.PartitionFailed: all.Failed, sheaf.PartitionCancelled: all.Cancelled, sheaf.PartitionReused: all.Reused,
	} {
		gauge(metricPartitions, float64(n), state.String())
	}
	gauge(metricRunning, float64(running))
	gauge(metricReady, float64(ready))
	gauge(metricRate, rate)
	collectUsage(c.server.Snapshot(), out)
}

// readyExecutions returns how many executions of an unfinished run wait for a node.
func readyExecutions(r *state.Run) int {
	switch {
	case r.Split.Active || r.Reduce.Active || r.Merge.Active || r.Stage.AwaitsSplit:
		return 0
	case r.Partitions == nil || r.Status == sheaf.RunReducing || r.Status == sheaf.RunMerging:
		return 1
	}
	return r.Counts().Pending - r.Counts().Waiting
}

// libraryMetricsTTL is how long a metric of raft or memberlist is exported after its last update.
const libraryMetricsTTL = 10 * time.Minute

// libraryMetrics collects the metrics of raft and memberlist, sheaf_raft_… and sheaf_memberlist_…. These libraries
// report to one global sink per process, so there is only one collector.
var libraryMetrics = sync.OnceValue(func() prometheus.Collector {
	sink, err := prom.NewPrometheusSinkFrom(prom.PrometheusOpts{Expiration: libraryMetricsTTL, Registerer: prometheus.NewRegistry()})
	if err != nil {
		panic("register in an empty registry: " + err.Error())
	}
	conf := metrics.DefaultConfig("sheaf")
	conf.EnableHostname, conf.EnableRuntimeMetrics = false, false
	if _, err := metrics.NewGlobal(conf, sink); err != nil {
		panic("start metrics with one sink: " + err.Error())
	}
	return sink
})
