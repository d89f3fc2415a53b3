package server

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/sheaf"
)

// The metrics of a server. None has a label for the run or partition.
var (
	metricLeader  = prometheus.NewDesc("sheaf_server_leader", "1 while this server leads and takes work.", nil, nil)
	metricLevel   = prometheus.NewDesc("sheaf_server_level", "Level of the log's format.", nil, nil)
	metricIndex   = prometheus.NewDesc("sheaf_server_applied_index", "Raft index of the newest entry applied here.", nil, nil)
	metricNodes   = prometheus.NewDesc("sheaf_server_nodes", "Nodes by status.", []string{"status"}, nil)
	metricRuns    = prometheus.NewDesc("sheaf_server_live_runs", "Runs that have not ended.", nil, nil)
	metricAvoided = prometheus.NewDesc("sheaf_server_nodes_avoided",
		"Nodes that the scheduler avoids because too many executions fail there; on the leader.", nil, nil)
	metricDeadEvaluations = prometheus.NewDesc("sheaf_server_evaluations_laid_aside", "Evaluations that failed too often; on the leader.",
		nil, nil)
	metricTolerance = prometheus.NewDesc("sheaf_server_failure_tolerance",
		"How many servers may fail before the others lose the quorum; on the leader.", nil, nil)
	metricVoters  = prometheus.NewDesc("sheaf_server_voters", "Servers that vote in the raft cluster; on the leader.", nil, nil)
	metricContact = prometheus.NewDesc("sheaf_server_last_contact_seconds",
		"Time since this server last heard from the leader; 0 on the leader.", nil, nil)
	metricDrivers = prometheus.NewDesc("sheaf_server_node_drivers", "Drivers of the nodes that are ready, by name and health.",
		[]string{"driver", "healthy"}, nil)
	metricNotifications = prometheus.NewDesc("sheaf_server_notifications_waiting",
		"Notifications of jobs that their receivers have not taken.",
		nil, nil)
	metricDropped = prometheus.NewDesc("sheaf_server_notifications_dropped_total",
		"Notifications that were never delivered: after a day, or because too many waited.", nil, nil)
	metricPoolDesired = prometheus.NewDesc("sheaf_pool_desired_nodes", "Total number of nodes that a pool should have; on the leader.",
		[]string{"pool"}, nil)
	metricPoolNodes = prometheus.NewDesc("sheaf_pool_nodes", "Ready nodes of a pool; on the leader.", []string{"pool"}, nil)
	metricResults   = prometheus.NewDesc("sheaf_server_results_total", "Results answered in this term by outcome; on the leader.",
		[]string{"outcome"}, nil)
)

// Metrics collects the server's own metrics.
func (s *Server) Metrics() prometheus.Collector { return collector{s} }

type collector struct{ s *Server }

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	c.s.timings.Describe(out)
	c.s.copied.Describe(out)
	for _, d := range []*prometheus.Desc{metricLeader, metricIndex, metricLevel, metricNodes, metricRuns, metricAvoided,
		metricDeadEvaluations, metricPoolDesired, metricPoolNodes, metricQuotaLimit, metricQuotaGuarantee, metricQuotaUsed,
		metricResults, metricTolerance, metricVoters, metricContact, metricDrivers, metricNotifications, metricDropped, metricSingle,
		metricSingleAge, metricLost} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	c.s.timings.Collect(out)
	c.s.copied.Collect(out)
	gauge := func(d *prometheus.Desc, v int, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	snap := c.s.store.Snapshot()
	runs := 0
	for range snap.LiveRuns() {
		runs++
	}
	type driver struct {
		name    string
		healthy bool
	}
	nodes, drivers := map[sheaf.NodeStatus]int{}, map[driver]int{}
	for n := range snap.Nodes() {
		nodes[n.Status]++
		for _, d := range n.Drivers {
			if n.Status == sheaf.NodeReady {
				drivers[driver{d.Name, d.Healthy}]++
				drivers[driver{d.Name, !d.Healthy}] += 0 // a series that disappears raises no alert
			}
		}
	}
	for d, count := range drivers {
		gauge(metricDrivers, count, d.name, strconv.FormatBool(d.healthy))
	}
	if ago := c.s.LastContact(); ago >= 0 {
		out <- prometheus.MustNewConstMetric(metricContact, prometheus.GaugeValue, ago.Seconds())
	}
	out <- prometheus.MustNewConstMetric(metricIndex, prometheus.GaugeValue, float64(snap.Index()))
	gauge(metricRuns, runs)
	gauge(metricLevel, int(snap.Level()))
	gauge(metricNotifications, snap.PendingNotifications())
	out <- prometheus.MustNewConstMetric(metricDropped, prometheus.CounterValue, float64(snap.DroppedNotifications()))
	for _, status := range []sheaf.NodeStatus{sheaf.NodeReady, sheaf.NodeDown} {
		gauge(metricNodes, nodes[status], string(status))
	}
	t := c.s.term.Load()
	if t == nil {
		gauge(metricLeader, 0)
		return
	}
	gauge(metricLeader, 1)
	collectQuotas(snap, out)
	collectCopies(t, out)
	for _, p := range t.Evaluator.Pools(func(string) bool { return false }) {
		gauge(metricPoolDesired, p.Desired, p.Name)
		gauge(metricPoolNodes, len(p.Nodes), p.Name)
	}
	gauge(metricAvoided, len(t.Health.Avoided()))
	gauge(metricDeadEvaluations, len(t.Broker.Dead()))
	if tolerance := c.s.Tolerance(); tolerance >= 0 {
		gauge(metricTolerance, tolerance)
	}
	voters := 0
	for _, p := range c.s.node.Peers() {
		if p.Voter {
			voters++
		}
	}
	gauge(metricVoters, voters)
	committed, failed, preempted := t.Tracker.Results()
	out <- prometheus.MustNewConstMetric(metricResults, prometheus.CounterValue, float64(committed), "committed")
	out <- prometheus.MustNewConstMetric(metricResults, prometheus.CounterValue, float64(failed), "failed")
	out <- prometheus.MustNewConstMetric(metricResults, prometheus.CounterValue, float64(preempted), "preempted")
}
