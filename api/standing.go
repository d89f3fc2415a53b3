package api

import (
	"context"
	"maps"
	"net/http"
	"net/url"

	"github.com/sheaf-run/agent/sheaf"
)

// StandingRequest creates or changes a standing job.
type StandingRequest struct {
	Job sheaf.Job `json:"job"`
}

// StandingCheck requests the checks for storing standing jobs, and stores none.
type StandingCheck struct {
	Jobs []*sheaf.Job `json:"jobs"` // in the order in which they would be stored
}

// StandingCheckReply is the reply if all jobs can be stored.
type StandingCheckReply struct {
	Warnings []string `json:"warnings,omitempty"` // likely errors that do not prevent it
}

// StandingChange pauses or resumes the schedule of a standing job.
type StandingChange struct {
	Paused bool `json:"paused"` // true pauses, and false resumes
}

// StandingStart starts a run of a standing job.
type StandingStart struct {
	ID     sheaf.RunID       `json:"id,omitempty"`     // of the run; generated if empty. The same ID and values again yield the same run
	Params map[string]string `json:"params,omitempty"` // values of the job's parameters
	Hold   bool              `json:"hold,omitempty"`   // start the run paused
	Rerun  bool              `json:"rerun,omitempty"`  // reuse no outputs of earlier runs
	// Slice, instead of Params, starts the slice with these values. If it has run before, it keeps its scheduled time.
	Slice sheaf.Params `json:"slice,omitempty"`
}

func standingPath(name, subpath string) string {
	return "/v1/standing/" + url.PathEscape(name) + subpath
}

// AllStanding lists the standing jobs of a namespace, a page at a time; "*" lists those of every namespace that the token can
// read.
func (c *Client) AllStanding(ctx context.Context, namespace string, r Read) ([]sheaf.Standing, Meta, error) {
	r.Params = r.withNamespace(namespace)
	return query[[]sheaf.Standing](ctx, c, "/v1/standing", r)
}

// Standing returns a standing job.
func (c *Client) Standing(ctx context.Context, namespace, name string) (sheaf.Standing, error) {
	return call[sheaf.Standing](ctx, c, http.MethodGet, standingPath(name, ""), namespaceParams(namespace), nil)
}

// PutStanding creates a standing job or changes it. Runs that it has started continue unchanged.
func (c *Client) PutStanding(ctx context.Context, job sheaf.Job) (sheaf.Standing, error) {
	return call[sheaf.Standing](ctx, c, http.MethodPut, "/v1/standing", nil, StandingRequest{Job: job})
}

// CheckStanding returns the first error with which PutStanding would reject one of the jobs, if they were stored in this order.
func (c *Client) CheckStanding(ctx context.Context, jobs ...*sheaf.Job) (StandingCheckReply, error) {
	return call[StandingCheckReply](ctx, c, http.MethodPost, "/v1/standing/check", nil, StandingCheck{Jobs: jobs})
}

// PauseStanding stops the schedule of a standing job, or continues it.
func (c *Client) PauseStanding(ctx context.Context, namespace, name string, paused bool) (sheaf.Standing, error) {
	return call[sheaf.Standing](ctx, c, http.MethodPatch, standingPath(name, ""), namespaceParams(namespace),
		StandingChange{Paused: paused})
}

// StartStanding starts a run of a standing job now.
func (c *Client) StartStanding(ctx context.Context, namespace, name string, req StandingStart) (SubmitReply, error) {
	return call[SubmitReply](ctx, c, http.MethodPost, standingPath(name, "/start"), namespaceParams(namespace), req)
}

// DeleteStanding deletes a standing job. Its runs stay.
func (c *Client) DeleteStanding(ctx context.Context, namespace, name string) error {
	return c.send(ctx, http.MethodDelete, standingPath(name, ""), namespaceParams(namespace), nil)
}

// StandingWithSlices is like [Client.Standing], and lists the finished slices too.
func (c *Client) StandingWithSlices(ctx context.Context, namespace, name string) (sheaf.Standing, error) {
	params := url.Values{"all": {"true"}}
	maps.Copy(params, namespaceParams(namespace))
	return call[sheaf.Standing](ctx, c, http.MethodGet, standingPath(name, ""), params, nil)
}

// PlanBackfill returns what some slices of a standing job need next. It starts nothing.
func (c *Client) PlanBackfill(ctx context.Context, namespace, name string, req sheaf.BackfillRequest) (sheaf.BackfillPlan, error) {
	return call[sheaf.BackfillPlan](ctx, c, http.MethodPost, standingPath(name, "/backfill"), namespaceParams(namespace), req)
}

// SliceName names a slice of a standing job.
type SliceName struct {
	Params sheaf.Params `json:"params"` // its values
}

// SkipSlice gives up a slice of a standing job, until it is started or a result above it changes.
func (c *Client) SkipSlice(ctx context.Context, namespace, name string, values sheaf.Params) error {
	return c.send(ctx, http.MethodPost, standingPath(name, "/skip"), namespaceParams(namespace), SliceName{values})
}
