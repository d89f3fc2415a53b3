package httpapi

import (
	"net/http"

	"github.com/sheaf-run/agent/jobspec"
)

// runJobspec sends the job of a run as HCL.
func (a *API) runJobspec(w http.ResponseWriter, r *http.Request, in *RunRead) error {
	_, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	headers.write(w)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(jobspec.Write(visibleJob(r.Context(), run.Job))) // it fails only if the caller has gone
	return nil
}
