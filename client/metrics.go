package client

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics of a client. A dev agent may run several clients, which the label node distinguishes.
var (
	metricCPU            = nodeMetric("sheaf_client_cpu_hertz", "Processor speed that the node offers to tasks, over all cores.")
	metricCPUReserved    = nodeMetric("sheaf_client_cpu_reserved_hertz", "Processor speed that running tasks have reserved.")
	metricMemory         = nodeMetric("sheaf_client_memory_bytes", "Memory that the node offers to tasks.")
	metricMemoryReserved = nodeMetric("sheaf_client_memory_reserved_bytes", "Memory that running tasks have reserved.")
	metricDisk           = nodeMetric("sheaf_client_disk_bytes", "Disk space that the node offers to tasks.")
	metricDiskReserved   = nodeMetric("sheaf_client_disk_reserved_bytes", "Disk space that running tasks have reserved.")
	metricExecutions     = nodeMetric("sheaf_client_executions", "Executions on the node by state.", "state")
	metricCached         = nodeMetric("sheaf_client_cache_bytes", "Fetched files that the node keeps.")
	metricCacheLimit     = nodeMetric("sheaf_client_cache_limit_bytes", "Maximum size of the kept files.")
	metricCacheRequest   = nodeMetric("sheaf_client_cache_requests_total", "Requests for files of other machines by result.", "result")
)

func nodeMetric(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"node"}, labels...), nil)
}

// usageTimeout bounds how long a scrape waits for a busy client.
const usageTimeout = time.Second

// Metrics collects the metrics of this client. There are none unless it runs.
func (c *Client) Metrics() prometheus.Collector { return collector{c} }

type collector struct{ client *Client }

// Describe implements prometheus.Collector. A collector that describes nothing may share its metrics with others.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	w := c.client.running.Load()
	if w == nil {
		return
	}
	value := func(d *prometheus.Desc, kind prometheus.ValueType, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, kind, v, append([]string{c.client.cfg.Name}, labels...)...)
	}
	ctx, cancel := context.WithTimeout(context.Background(), usageTimeout)
	defer cancel()
	if u, err := w.executor.Usage(ctx); err == nil {
		const hertzPerMHz = 1e6
		value(metricCPU, prometheus.GaugeValue, float64(u.Total.CPU)*hertzPerMHz)
		value(metricCPUReserved, prometheus.GaugeValue, float64(u.Reserved.CPU)*hertzPerMHz)
		value(metricMemory, prometheus.GaugeValue, float64(u.Total.Memory))
		value(metricMemoryReserved, prometheus.GaugeValue, float64(u.Reserved.Memory))
		value(metricDisk, prometheus.GaugeValue, float64(u.Total.Disk))
		value(metricDiskReserved, prometheus.GaugeValue, float64(u.Reserved.Disk))
		value(metricExecutions, prometheus.GaugeValue, float64(u.Running), "running")
		value(metricExecutions, prometheus.GaugeValue, float64(u.Waiting), "waiting")
	}
	s := w.cache.Stats()
	value(metricCached, prometheus.GaugeValue, float64(s.Bytes))
	value(metricCacheLimit, prometheus.GaugeValue, float64(c.client.cfg.CacheBytes))
	value(metricCacheRequest, prometheus.CounterValue, float64(s.Hits), "hit")
	value(metricCacheRequest, prometheus.CounterValue, float64(s.Misses), "miss")
}
