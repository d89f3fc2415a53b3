package httpapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"path"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// formTimeout bounds the search for the scripts of a form, which takes milliseconds for real ones.
const formTimeout = 10 * time.Second

// takesForm reports whether a request may have a form as its body. No browser lets another site send a PUT without asking.
func takesForm(method, path string) bool { return method == http.MethodPut && path == "/v1/jobs" }

// convertForm is a middleware that replaces a form by the JSON that the command line would send.
func (a *API) convertForm(hc huma.Context, next func(huma.Context)) {
	r, w := humago.Unwrap(hc)
	kind, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // the guard has checked it
	if kind != formType {
		next(hc)
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyReadTimeout)) // fails only in tests without a connection
	body, err := a.formToJSON(hc.Context(), http.MaxBytesReader(w, r.Body, maxFormBody), r.ContentLength, params["boundary"])
	if err != nil {
		w.Header().Set("Connection", "close") // the rest of the body is not read
		writeProblem(w, a.log, err)
		return
	}
	r.Header.Set("Content-Type", "application/json")
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	next(hc)
}

func (a *API) formToJSON(ctx context.Context, body io.Reader, length int64, boundary string) ([]byte, error) {
	switch {
	case length > maxFormBody:
		return nil, filesTooLarge()
	case boundary == "":
		return nil, malformedForm(errors.New("its Content-Type has no boundary"))
	}
	form, err := readJobForm(body, boundary)
	if _, isTooLong := errors.AsType[*http.MaxBytesError](err); isTooLong {
		return nil, filesTooLarge()
	}
	if err != nil {
		return nil, err
	}
	job, err := a.Parse(ctx, jobspec.Source{Name: "jobspec", Data: textfile.Decode(form.jobspec), HasFiles: true}, form.vars)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, formTimeout)
	defer cancel()
	if err := form.complete(ctx, job); err != nil {
		return nil, err
	}
	if job, err = job.SetParameters(form.params); err != nil {
		return nil, err
	}
	return api.SubmitRequest{ID: sheaf.RunID(form.id), Job: *job}.JSON()
}

// complete gives a job its files and its table.
func (f *jobForm) complete(ctx context.Context, job *sheaf.Job) error {
	table := ""
	if s := job.Split; s != nil && s.Rows != nil && s.Rows.File != "" && len(s.Rows.Columns) == 0 {
		table = path.Clean(s.Rows.File)
	}
	if err := f.checkFileBytes(table); err != nil {
		return err
	}
	if err := f.files.Attach(ctx, job, f.name); err != nil || table == "" {
		return err
	}
	if f.files[table] == nil {
		return sheaf.Invalid.Errorf("the table %q is not in the request", table).WithField("split.rows").WithHint("send it as a file")
	}
	options := rows.Options{Settings: dialect.Settings{Separator: job.Split.Separator, Quotes: job.Split.Quotes}}
	t, err := rows.Read(ctx, job.Split.Rows.File, bytes.NewReader(f.files[table]), options)
	if err != nil {
		return err
	}
	job.Split.Rows = t.Rows
	return t.CheckJob(job)
}
