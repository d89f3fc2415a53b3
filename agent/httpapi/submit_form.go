package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// formTimeout bounds the search for the scripts of a form, which takes milliseconds for real ones.
const formTimeout = 10 * time.Second

// takesForm reports whether a request may have a form as its body. No browser lets another site send a PUT without asking.
func takesForm(method, path string) bool {
	return method == http.MethodPut && (path == "/v1/jobs" || path == "/v1/jobs/parse")
}

// formKey is the key of a form's jobs in the context of its request.
type formKey struct{}

// convertForm is a middleware that puts the jobs of a form into the context, and leaves only its ID in the body.
func (a *API) convertForm(hc huma.Context, next func(huma.Context)) {
	r, w := humago.Unwrap(hc)
	kind, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // the guard has checked it
	if kind != formType {
		next(hc)
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyReadTimeout)) // fails only in tests without a connection
	jobs, id, err := a.readForm(hc.Context(), http.MaxBytesReader(w, r.Body, maxFormBody), r.ContentLength, params["boundary"])
	if err != nil {
		w.Header().Set("Connection", "close") // the rest of the body is not read
		writeProblem(w, a.log, err)
		return
	}
	body, _ := json.Marshal(map[string]string{"id": id}) // strings always encode
	r.Header.Set("Content-Type", "application/json")
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	next(huma.WithValue(hc, formKey{}, jobs))
}

func (a *API) readForm(ctx context.Context, body io.Reader, length int64, boundary string) (jobs []*sheaf.Job, id string, err error) {
	switch {
	case length > maxFormBody:
		return nil, "", filesTooLarge()
	case boundary == "":
		return nil, "", malformedForm(errors.New("its Content-Type has no boundary"))
	}
	form, err := readJobForm(body, boundary)
	if _, isTooLong := errors.AsType[*http.MaxBytesError](err); isTooLong {
		return nil, "", filesTooLarge()
	}
	if err != nil {
		return nil, "", err
	}
	jobs, err = a.Parse(ctx, jobspec.Source{Name: "jobspec", Data: textfile.Decode(form.jobspec), HasFiles: true}, form.vars, true)
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, formTimeout)
	defer cancel()
	if err := form.complete(ctx, jobs); err != nil {
		return nil, "", err
	}
	jobs, err = sheaf.SetParametersOfAll(jobs, form.params)
	return jobs, form.id, err
}

// parseForm returns the jobs of a form as they would be submitted, without the values of their tables.
func (a *API) parseForm(ctx context.Context, _ *struct {
	Body struct {
		ID string `json:"id" doc:"ignored; the body must be the form of PUT /v1/jobs"`
	}
}) (*Body[[]*sheaf.Job], error) {
	jobs, isForm := ctx.Value(formKey{}).([]*sheaf.Job)
	if !isForm {
		return nil, sheaf.Invalid.New("the body is no form").WithHint("send JSON with POST")
	}
	for _, job := range jobs {
		raw, err := json.Marshal(job)
		if err == nil {
			_, err = a.ReadJob(raw)
		}
		if err != nil {
			return nil, err
		}
	}
	return &Body[[]*sheaf.Job]{Body: jobs}, nil
}

// submitForm creates a run of each job, or none. The ID of each of several runs ends with the name of its job.
func (a *API) submitForm(ctx context.Context, in InNamespace, id sheaf.RunID, jobs []*sheaf.Job) (*Body[api.SubmitReply], error) {
	if len(jobs) == 1 {
		return a.submitParsed(ctx, in, submitBody{ID: id}, jobs[0])
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute) // a lost connection must not leave a part of them
	defer cancel()
	for _, job := range jobs {
		if a.Server.Snapshot().Run(id+sheaf.RunID("-"+job.Name)) != nil {
			continue // a repeated request
		}
		if err := a.checkAhead(ctx, in, job, jobs); err != nil {
			return nil, fmt.Errorf("job %q: %w", job.Name, err)
		}
	}
	var reply *Body[api.SubmitReply]
	var runs []sheaf.RunStub
	var created []sheaf.RunID
	for _, job := range jobs {
		body := submitBody{Hold: true} // so that nothing starts before all exist
		if id != "" {
			body.ID = id + sheaf.RunID("-"+job.Name)
		}
		var err error
		if reply, err = a.submitParsed(ctx, in, body, new(jobspec.Pin(job, jobs, runs))); err != nil {
			return nil, errors.Join(fmt.Errorf("job %q: %w", job.Name, err), a.withdraw(ctx, created))
		}
		if runs = append(runs, reply.Body.Run); reply.Body.Created {
			created = append(created, reply.Body.Run.ID)
		}
	}
	wasReleased := !runs[0].Held || runs[0].Started != nil // it is released last, so any hold is now an operator's
	for i, run := range slices.Backward(runs) {
		if wasReleased || run.Status.Terminal() || !run.Held {
			continue
		}
		params := RunParams{string(run.ID), run.Namespace}
		released, err := a.change(ctx, params, server.RunChange{Paused: new(false)})
		if err != nil {
			return nil, fmt.Errorf("release run %s: %w", run.ID, err)
		}
		runs[i] = released.Body
	}
	reply.Body.Run, reply.Body.Runs = runs[len(runs)-1], &runs
	return reply, nil
}

// checkAhead finds the likely reasons to reject a job before any run of its form exists, because a withdrawn run uses up its ID.
func (a *API) checkAhead(ctx context.Context, in InNamespace, job *sheaf.Job, jobs []*sheaf.Job) error {
	raw, err := json.Marshal(job)
	if err != nil {
		return err
	}
	if job, err = a.readJob(ctx, raw, in, ""); err != nil || job.Multiregion != nil {
		return err
	}
	job.Inputs = slices.DeleteFunc(job.Inputs, func(input sheaf.Input) bool {
		name, _, _ := sheaf.CutResult(input.Source)
		return strings.Contains(input.Source, "${") || slices.ContainsFunc(jobs, func(j *sheaf.Job) bool { return j.Name == name })
	})
	if err := mayReadResults(ctx, job); err != nil {
		return err
	}
	_, _, err = a.Server.Snapshot().Pinned(sheaf.Job{Namespace: job.Namespace, After: job.After, Inputs: job.Inputs})
	return err
}

func (a *API) submitParsed(ctx context.Context, in InNamespace, body submitBody, job *sheaf.Job) (_ *Body[api.SubmitReply], err error) {
	if s := job.Split; s != nil && s.Rows != nil {
		table, err := rows.Encode(s.Rows)
		if err != nil {
			return nil, err
		}
		ctx = context.WithValue(ctx, tableKey{}, table)
	}
	if body.Job, err = json.Marshal(job); err != nil {
		return nil, err
	}
	return a.submitOne(ctx, in, body)
}

// withdraw deletes the runs of a form that was rejected, dependents first.
func (a *API) withdraw(ctx context.Context, runs []sheaf.RunID) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), formTimeout)
	defer cancel()
	for _, id := range slices.Backward(runs) {
		if _, err = a.Server.Cancel(ctx, id); err == nil {
			_, err = a.Server.Delete(ctx, id)
		}
		if err != nil {
			return fmt.Errorf("run %s may be left behind: %w", id, err)
		}
	}
	return nil
}
