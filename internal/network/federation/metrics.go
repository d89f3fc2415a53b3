package federation

import "github.com/prometheus/client_golang/prometheus"

var (
	metricReachable = prometheus.NewDesc("sheaf_region_reachable", "1 if requests from here get through to the region.", []string{"region"},
		nil)
	metricRoundTrip = prometheus.NewDesc("sheaf_region_round_trip_seconds",
		"Round trip to the region's leader, or to its nearest server. Only while it can be reached.", []string{"region"}, nil)
)

// Metrics returns the metrics of the other regions.
func (f *Federation) Metrics() prometheus.Collector { return collector{f} }

type collector struct{ f *Federation }

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) {
	out <- metricReachable
	out <- metricRoundTrip
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	for _, r := range c.f.List() {
		if r.Self {
			continue
		}
		reachable := 0.0
		if r.Reachable {
			reachable = 1
			out <- prometheus.MustNewConstMetric(metricRoundTrip, prometheus.GaugeValue, r.RoundTrip.Seconds(), r.Name)
		}
		out <- prometheus.MustNewConstMetric(metricReachable, prometheus.GaugeValue, reachable, r.Name)
	}
}
