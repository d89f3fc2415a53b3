package agent

import (
	"runtime"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/client/diskgc"
	"github.com/sheaf-run/agent/internal/level"
)

// Metrics of every agent, whatever its roles.
var (
	metricBuild = prometheus.NewDesc("sheaf_build_info",
		"1; the labels name this program's version, the highest level of the log's format that it supports, and its Go version.",
		[]string{"version", "level", "goversion"}, nil)
	metricExpiry = prometheus.NewDesc("sheaf_certificate_expiry_timestamp_seconds",
		"When the agent's certificate expires, and the first of the authorities that it trusts in this region and in others.",
		[]string{"certificate"}, nil)
	metricDiskSize = prometheus.NewDesc("sheaf_data_dir_size_bytes",
		"Size of the data directory's disk, without the space that only root may use.", nil, nil)
	metricDiskFree = prometheus.NewDesc("sheaf_data_dir_free_bytes", "Free space on the data directory's disk.", nil, nil)
	metricInodes   = prometheus.NewDesc("sheaf_data_dir_inodes", "Inodes of the data directory's disk; absent if it has no fixed number.",
		nil, nil)
	metricInodeFree = prometheus.NewDesc("sheaf_data_dir_free_inodes", "Free inodes on the data directory's disk.", nil, nil)
	metricAudit     = prometheus.NewDesc("sheaf_audit_records_total",
		"Records of the audit log: written, or lost because its disk did not take them.", []string{"result"}, nil)
	metricDiskUse = prometheus.NewDesc("sheaf_data_dir_used_bytes",
		"Bytes used by the parts of the data directory. Measured every few minutes.", []string{"part"}, nil)
)

// agentCollector reads the metrics of the agent itself.
type agentCollector struct{ agent *Agent }

// Describe implements prometheus.Collector.
func (agentCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{metricBuild, metricExpiry, metricDiskSize, metricDiskFree, metricInodes, metricInodeFree,
		metricDiskUse, metricAudit} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c agentCollector) Collect(out chan<- prometheus.Metric) {
	a := c.agent
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(metricBuild, 1, a.opts.Version, strconv.Itoa(level.Newest), runtime.Version())
	expires := func(certificate string, expiry time.Time) {
		if !expiry.IsZero() {
			gauge(metricExpiry, float64(expiry.Unix()), certificate)
		}
	}
	if a.keys != nil {
		expires("agent", a.keys.Expires())
		expires("authority", a.keys.CAExpires())
	}
	if a.trust != nil {
		expires("other regions", a.trust.ForeignCAExpires())
	}
	if a.audit != nil {
		written, lost := a.audit.Stats()
		out <- prometheus.MustNewConstMetric(metricAudit, prometheus.CounterValue, float64(written), "written")
		out <- prometheus.MustNewConstMetric(metricAudit, prometheus.CounterValue, float64(lost), "lost")
	}
	if a.diskUsage == nil {
		return
	}
	if u, err := diskgc.Measure(a.diskUsage.dir); err == nil {
		gauge(metricDiskSize, float64(u.Bytes+u.FreeBytes))
		gauge(metricDiskFree, float64(u.FreeBytes))
		if u.Files+u.FreeFiles > 0 {
			gauge(metricInodes, float64(u.Files+u.FreeFiles))
			gauge(metricInodeFree, float64(u.FreeFiles))
		}
	}
	for part, bytes := range a.diskUsage.Last() {
		gauge(metricDiskUse, float64(bytes), part)
	}
}
