package httpapi

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// metrics serves the agent's metrics, without the series of namespaces whose jobs the caller may not read.
func (a *API) metrics(w http.ResponseWriter, r *http.Request, _ *struct{}) error {
	readable := readableNamespaces(r.Context())
	hidden := func(m *dto.Metric) bool {
		return slices.ContainsFunc(m.Label, func(l *dto.LabelPair) bool { return l.GetName() == "namespace" && !readable(l.GetValue()) })
	}
	gather := func() ([]*dto.MetricFamily, error) {
		families, err := a.Metrics.Gather()
		for _, f := range families {
			f.Metric = slices.DeleteFunc(f.Metric, hidden)
		}
		return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return len(f.Metric) == 0 }), err
	}
	promhttp.HandlerFor(prometheus.GathererFunc(gather), promhttp.HandlerOpts{}).ServeHTTP(w, r)
	return nil
}
