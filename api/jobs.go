package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

func runPath(run, subpath string) string {
	p := "/v1/job/" + url.PathEscape(run)
	if subpath != "" {
		p += "/" + subpath
	}
	return p
}

func partitionPath(run string, n int) string {
	return "/v1/partition/" + url.PathEscape(run) + "/" + strconv.Itoa(n)
}

// Submit submits a job and returns its run.
func (c *Client) Submit(ctx context.Context, req SubmitRequest) (SubmitReply, error) {
	return call[SubmitReply](ctx, c, http.MethodPut, "/v1/jobs", nil, req)
}

// Parse has the agent parse a jobspec.
func (c *Client) Parse(ctx context.Context, req ParseRequest) (sheaf.Job, error) {
	return call[sheaf.Job](ctx, c, http.MethodPost, "/v1/jobs/parse", nil, req)
}

// Plan reports what would delay or prevent a run of the job.
func (c *Client) Plan(ctx context.Context, job sheaf.Job) (PlanReply, error) {
	if s := job.Split; s != nil && s.Rows != nil { // where a job can run does not depend on its rows
		split, table := *s, *s.Rows
		table.Values = nil
		clearDialect(&split)
		split.Rows, job.Split = &table, &split
	}
	return call[PlanReply](ctx, c, http.MethodPost, "/v1/jobs/plan", nil, job)
}

// Runs lists runs, a page at a time.
func (c *Client) Runs(ctx context.Context, r Read) ([]sheaf.RunStub, Meta, error) {
	return query[[]sheaf.RunStub](ctx, c, "/v1/jobs", r)
}

// RunTotals counts runs. Statuses without runs are absent.
type RunTotals struct {
	Total   int                     `json:"total"`    // all runs
	Status  map[sheaf.RunStatus]int `json:"status"`   // runs by status
	LastDay map[sheaf.RunStatus]int `json:"last_day"` // runs that ended within the last 24 hours
}

// RunTotals counts the runs of a namespace.
func (c *Client) RunTotals(ctx context.Context, r Read) (RunTotals, Meta, error) {
	return query[RunTotals](ctx, c, "/v1/jobs/totals", r)
}

// Run returns a run with its job. run is an ID, a unique prefix of an ID, or a job's name (for its latest run).
func (c *Client) Run(ctx context.Context, run string, r Read) (Run, Meta, error) {
	return query[Run](ctx, c, runPath(run, ""), r)
}

// Summary returns a run with its progress: rate, ETA, failures and warnings.
func (c *Client) Summary(ctx context.Context, run string, r Read) (sheaf.RunSummary, Meta, error) {
	return query[sheaf.RunSummary](ctx, c, runPath(run, "summary"), r)
}

// Partitions lists partitions, a page at a time.
func (c *Client) Partitions(ctx context.Context, run string, r Read) ([]sheaf.Partition, Meta, error) {
	return query[[]sheaf.Partition](ctx, c, runPath(run, "partitions"), r)
}

// Partition returns one partition.
func (c *Client) Partition(ctx context.Context, run string, n int, r Read) (sheaf.Partition, Meta, error) {
	return query[sheaf.Partition](ctx, c, partitionPath(run, n), r)
}

// Tries returns the ended attempts at a partition, as recorded by the nodes.
func (c *Client) Tries(ctx context.Context, run string, n int) (TriesReply, error) {
	return get[TriesReply](ctx, c, partitionPath(run, n)+"/tries")
}

// Errors returns a run's failures, grouped by message.
func (c *Client) Errors(ctx context.Context, run string, r Read) (ErrorsReply, Meta, error) {
	return query[ErrorsReply](ctx, c, runPath(run, "errors"), r)
}

// Explain returns the reasons for the state of a run, or of one of its partitions (n >= 0).
func (c *Client) Explain(ctx context.Context, run string, n int) (Explanation, error) {
	q := url.Values{}
	if n >= 0 {
		q.Set("partition", strconv.Itoa(n))
	}
	return call[Explanation](ctx, c, http.MethodGet, runPath(run, "explain"), q, nil)
}

// Stop cancels a run. Cancelling a finished run is not an error.
func (c *Client) Stop(ctx context.Context, run string) (sheaf.RunStub, error) {
	return call[sheaf.RunStub](ctx, c, http.MethodPost, runPath(run, "stop"), nil, struct{}{})
}

// Hold pauses a run: it places no more partitions and retracts executions that nodes have not started. Running
// executions continue.
func (c *Client) Hold(ctx context.Context, run string) (sheaf.RunStub, error) {
	return call[sheaf.RunStub](ctx, c, http.MethodPost, runPath(run, "hold"), nil, struct{}{})
}

// Release resumes a paused run.
func (c *Client) Release(ctx context.Context, run string) (sheaf.RunStub, error) {
	return call[sheaf.RunStub](ctx, c, http.MethodPost, runPath(run, "release"), nil, struct{}{})
}

// PlacedRequest reports outputs that `agent run` has dealt with.
type PlacedRequest struct {
	// Partitions are, for example, 3,7-9. Without any, the report says that the command is still busy with outputs.
	Partitions string `json:"partitions,omitempty"`
	// To says where their files are now, for people. Nodes then delete them when they need the space. Without it they keep them.
	To string `json:"to,omitempty"`
	// Drop has nodes delete them immediately.
	Drop bool `json:"drop,omitempty"`
}

// Placed reports outputs of a run of `agent run`. Its nodes start no further tasks while many wait for that.
func (c *Client) Placed(ctx context.Context, run string, req PlacedRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, runPath(run, "placed"), nil, req)
	return err
}

// Change changes the scheduling of a run.
func (c *Client) Change(ctx context.Context, run string, req ChangeRequest) (sheaf.RunStub, error) {
	return call[sheaf.RunStub](ctx, c, http.MethodPatch, runPath(run, ""), nil, req)
}

// Evaluations lists the leader's pending evaluations, including failed ones, a page at a time. Blocking queries do not
// work here, because evaluations are not in the log.
func (c *Client) Evaluations(ctx context.Context, r Read) ([]sheaf.Evaluation, Meta, error) {
	r.Index, r.Wait = 0, 0
	return query[[]sheaf.Evaluation](ctx, c, "/v1/evaluations", r)
}

// Retry runs partitions again, in the same run.
func (c *Client) Retry(ctx context.Context, run string, req RetryRequest) (sheaf.RunStub, error) {
	return call[sheaf.RunStub](ctx, c, http.MethodPost, runPath(run, "retry"), nil, req)
}

// Delete deletes a finished run and its outputs.
func (c *Client) Delete(ctx context.Context, run string) error {
	return c.send(ctx, http.MethodDelete, runPath(run, ""), nil, nil)
}

// Diff previews which partitions a job would run, and why, in order and by ranges.
func (c *Client) Diff(ctx context.Context, job sheaf.Job, each func(DiffLine) error) (PreviewTotal, error) {
	return c.preview(ctx, PreviewRequest{Job: job, Diff: true}, func(line PreviewLine) error {
		if line.Diff == nil {
			return nil
		}
		return each(*line.Diff)
	})
}

// Preview splits the inputs of a job without running it. It calls each for every partition in order, and returns the
// total.
func (c *Client) Preview(ctx context.Context, req PreviewRequest, each func(partition json.RawMessage) error) (PreviewTotal, error) {
	return c.preview(ctx, req, func(line PreviewLine) error { return each(line.Partition) })
}

func (c *Client) preview(ctx context.Context, req PreviewRequest, each func(PreviewLine) error) (PreviewTotal, error) {
	var total *PreviewTotal
	header := http.Header{}
	if req.Brief {
		header.Set("Prefer", PreferMinimal)
	}
	const path = "/v1/inputs/preview"
	resp, err := c.do(ctx, http.MethodPost, path, nil, req, header)
	if err != nil {
		return PreviewTotal{}, err
	}
	err = decodeLines(resp.Body, path, func(line PreviewLine) error {
		if line.Total != nil {
			total = line.Total
			return nil
		}
		return each(line)
	})
	if err == nil && total == nil {
		err = sheaf.Unavailable.New("the preview ended early")
	}
	if err != nil {
		return PreviewTotal{}, err
	}
	return *total, nil
}

// Result streams the merged manifest of a run, one file per call.
func (c *Client) Result(ctx context.Context, run string, each func(sheaf.File) error) error {
	return stream(ctx, c, runPath(run, "results"), nil, each)
}

// Records streams the stored record of each partition's latest ended execution, in partition order. nil selects all
// partitions. Logs are included only if logs is set.
func (c *Client) Records(ctx context.Context, run string, partitions sheaf.Ranges, logs bool, each func(Record) error) error {
	q := url.Values{"logs": {strconv.FormatBool(logs)}}
	if partitions != nil {
		q.Set("partitions", partitions.String())
	}
	return stream(ctx, c, runPath(run, "records"), q, each)
}

// File opens a file in a partition's output, or the part of a merged file that comes from it, starting at offset. The
// caller closes it.
func (c *Client) File(ctx context.Context, run string, part sheaf.Part, output, path string, offset int64) (io.ReadCloser, error) {
	return part.Open(offset, 0, func(offset, _ int64) (io.ReadCloser, error) {
		return c.file(ctx, run, "", part, output, path, offset)
	})
}

// FailedOutputs lists the outputs of failed attempts that nodes keep, in no order. nil selects all partitions. unreachable is
// the number of nodes that did not respond.
func (c *Client) FailedOutputs(ctx context.Context, run string, partitions sheaf.Ranges,
	each func(FailedOutput) error) (unreachable int, err error) {
	q := url.Values{}
	if partitions != nil {
		q.Set("partitions", partitions.String())
	}
	err = stream(ctx, c, runPath(run, "failed"), q, func(f FailedOutput) error {
		if f.Silent > 0 {
			unreachable = f.Silent
			return nil
		}
		return each(f)
	})
	return unreachable, err
}

// FailedFile opens a file of a failed attempt's output, starting at offset. The part must name its node. The caller
// closes it.
func (c *Client) FailedFile(ctx context.Context, run string, part sheaf.Part, output, path string, offset int64) (io.ReadCloser, error) {
	return c.file(ctx, run, part.Node, part, output, path, offset)
}

func (c *Client) file(ctx context.Context, run string, node sheaf.NodeID, part sheaf.Part, output, path string,
	offset int64) (io.ReadCloser, error) {
	q := url.Values{
		"partition": {strconv.Itoa(part.Partition)}, "attempt": {strconv.FormatUint(uint64(part.Attempt), 10)},
		"output": {output}, "path": {path},
	}
	if node != "" {
		q.Set("node", string(node))
	}
	h := http.Header{}
	if offset > 0 {
		h.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	resp, err := c.do(ctx, http.MethodGet, runPath(run, "file"), q, nil, h)
	if err != nil {
		return nil, err
	}
	if offset > 0 && resp.StatusCode != http.StatusPartialContent { // a proxy may not support ranges
		if _, err := io.CopyN(io.Discard, resp.Body, offset); err != nil {
			return nil, errors.Join(fmt.Errorf("read %q from byte %d: %w", path, offset, err), resp.Body.Close())
		}
	}
	return resp.Body, nil
}

// LogOptions select a part of a log.
type LogOptions struct {
	Stderr  bool
	Attempt uint32 // 0 is the latest
	Offset  int64  // bytes from the start
	Tail    int    // the last Tail lines; Offset is ignored then
	Follow  bool   // continue until the execution ends

	Namespace string // partitions the run; "" is the client's
}

// Log opens a partition's stdout or stderr. The caller closes it.
func (c *Client) Log(ctx context.Context, run string, n int, o LogOptions) (io.ReadCloser, error) {
	q := namespaceParams(o.Namespace)
	q.Set("partition", strconv.Itoa(n))
	if o.Stderr {
		q.Set("stderr", "true")
	}
	if o.Attempt > 0 {
		q.Set("attempt", strconv.FormatUint(uint64(o.Attempt), 10))
	}
	if o.Offset > 0 {
		q.Set("offset", strconv.FormatInt(o.Offset, 10))
	}
	if o.Tail > 0 {
		q.Set("tail", strconv.Itoa(o.Tail))
	}
	if o.Follow {
		q.Set("follow", "true")
	}
	return c.open(ctx, runPath(run, "logs"), q)
}

// ResultManifest opens the merged manifest of a run as it was sealed: JSON lines of sheaf.File. The caller closes it.
func (c *Client) ResultManifest(ctx context.Context, run string) (io.ReadCloser, error) {
	return c.open(ctx, runPath(run, "results"), nil)
}

// Grid returns one byte per partition: '0' plus the number of its state.
func (c *Client) Grid(ctx context.Context, run string, r Read) ([]byte, Meta, error) {
	resp, err := c.do(ctx, http.MethodGet, runPath(run, "grid"), r.values(), nil, nil)
	if err != nil {
		return nil, Meta{}, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return b, parseMeta(resp.Header), err
}
