package server

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// PutQuota replaces the quota of a namespace in this region. An empty one removes it.
func (s *Server) PutQuota(ctx context.Context, namespace string, q sheaf.Quota) error {
	if err := q.Validate(); err != nil {
		return err
	}
	quota := state.Quota{Limit: state.NewAmounts(q.Limit), Guarantee: state.NewAmounts(q.Guarantee)}
	_, err := s.write(ctx, fsm.NewWriteQuota(namespace, quota))
	return err
}

// QuotaStatus returns the quota of a namespace with its current use.
func QuotaStatus(snap *state.Snapshot, namespace string) sheaf.QuotaStatus {
	q := snap.Quota(namespace)
	return sheaf.QuotaStatus{Namespace: namespace, Quota: sheaf.Quota{Limit: q.Limit.Public(), Guarantee: q.Guarantee.Public()},
		Used: quotaUse(snap, namespace).Public(), Warnings: quotaWarnings(snap, q)}
}

func quotaUse(snap *state.Snapshot, namespace string) state.Amounts {
	used := snap.Used(namespace)
	used[state.Stored] = snap.StoredBytes(namespace)
	return used
}

// quotaWarnings lists the parts of a quota that the nodes that are ready cannot satisfy, or that do not concern them.
func quotaWarnings(snap *state.Snapshot, q state.Quota) (warnings []string) {
	if len(q.Guarantee) == 0 && len(q.Limit.Public().Devices) == 0 {
		return nil
	}
	capacity, guaranteed := state.Amounts{}, state.Amounts{}
	for n := range snap.Nodes() {
		if n.Status != sheaf.NodeReady {
			continue
		}
		capacity[state.Cores] += int64(n.Resources.CPU) * 1000 / int64(max(n.CPUFor(sheaf.Resources{Cores: 1}), 1))
		for _, d := range n.Devices() {
			capacity[d.Kind] += int64(d.Count)
		}
	}
	for _, other := range snap.Quotas() {
		guaranteed.Add(other.Guarantee, 1)
	}
	for _, resource := range q.Guarantee.Resources() {
		if guaranteed[resource] > capacity[resource] {
			warnings = append(warnings, fmt.Sprintf("the guarantees of all namespaces add up to %s, and the nodes have %s",
				guaranteed.Describe(resource), capacity.Describe(resource)))
		}
	}
	for _, resource := range q.Limit.Resources() {
		if _, device := q.Limit.Public().Devices[resource]; device && capacity[resource] == 0 && q.Guarantee[resource] == 0 {
			warnings = append(warnings, fmt.Sprintf("no node has a device of the kind %q at present", resource))
		}
	}
	return warnings
}

// The metrics of quotas. The leader reports them for the namespaces that have one.
var (
	quotaLabels          = []string{"namespace", "resource"}
	metricQuotaLimit     = prometheus.NewDesc("sheaf_quota_limit", "Limit of a namespace, in cores, bytes or devices.", quotaLabels, nil)
	metricQuotaGuarantee = prometheus.NewDesc("sheaf_quota_guarantee", "Guarantee of a namespace, in cores or devices.", quotaLabels, nil)
	metricQuotaUsed      = prometheus.NewDesc("sheaf_quota_used", "Use of a namespace with a quota, in cores, bytes or devices.",
		quotaLabels, nil)
)

func collectQuotas(snap *state.Snapshot, out chan<- prometheus.Metric) {
	for namespace, q := range snap.Quotas() {
		used := quotaUse(snap, namespace)
		used.Add(q.Limit, 0) // a series that disappears raises no alert
		used.Add(q.Guarantee, 0)
		for desc, amounts := range map[*prometheus.Desc]state.Amounts{
			metricQuotaLimit: q.Limit, metricQuotaGuarantee: q.Guarantee, metricQuotaUsed: used,
		} {
			for resource, n := range amounts {
				value := float64(n)
				if resource == state.Cores {
					value /= 1000
				}
				out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, namespace, resource)
			}
		}
	}
}
