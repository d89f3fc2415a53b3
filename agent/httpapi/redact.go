package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"strings"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// The value of a variable may be a password, and the query of a URL a signature. Only callers who could submit a job themselves see these
// private parts of it. Variables are redacted in the job. Queries are redacted as the text is written, because any string may have a URL.

// redacted replaces a private part.
const redacted = "redacted"

func maySeePrivate(ctx context.Context, namespace string) bool {
	return aclFrom(ctx).Allows(SubmitJobs, namespace)
}

// visibleJob returns a stored job as the caller may see it.
func visibleJob(ctx context.Context, job *sheaf.Job) *sheaf.Job {
	if maySeePrivate(ctx, job.Namespace) {
		return job
	}
	out := *job
	out.Task.Env = redactValues(job.Task.Env)
	if job.Reduce != nil {
		out.Reduce = new(*job.Reduce)
		out.Reduce.Task.Env = redactValues(job.Reduce.Task.Env)
	}
	return &out
}

func redactValues(env map[string]string) map[string]string {
	env = maps.Clone(env)
	for name := range env {
		if isPrivateVariable(name) {
			env[name] = redacted
		}
	}
	return env
}

// isPrivateVariable is false only for the variables that stand for a script's references: they are part of its text, which readers see.
func isPrivateVariable(name string) bool { return !strings.HasPrefix(name, shellscript.ValuePrefix) }

// checkPrivate returns an error if a job has private parts that the caller may not see. It guards what cannot be redacted: archives, and
// comparisons with stored jobs, which would confirm a guess.
func checkPrivate(ctx context.Context, job *sheaf.Job) error {
	if maySeePrivate(ctx, job.Namespace) {
		return nil
	}
	full, err := json.Marshal(job)
	if err != nil {
		return err
	}
	visible, err := json.Marshal(visibleJob(ctx, job))
	if err != nil || bytes.Equal(full, redactQueries(visible)) {
		return err
	}
	x := accessFrom(ctx)
	return (&caller{acl: x.acl, anonymous: x.anonymous}).missingCapabilityError(SubmitJobs, job.Namespace)
}

// urlQuery matches a URL with a query, in JSON or HCL. A backslash before a quote ends it.
var urlQuery = lazy.Regexp(`(?i)(https?://[^\s"'?\\]+\?)(?:[^\s"'\\]|\\u[0-9a-f]{4})+`)

func redactQueries(text []byte) []byte { return urlQuery().ReplaceAll(text, []byte("${1}"+redacted)) }

// queryFilter is the writer of a response that describes jobs. Each write has whole strings.
type queryFilter struct {
	http.ResponseWriter
	isActive bool
}

type queryFilterKey struct{}

// withQueryFilter returns the writer and the request of an endpoint. The filter is inactive until the caller is known.
func withQueryFilter(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, *http.Request) {
	filter := &queryFilter{ResponseWriter: w}
	return filter, r.WithContext(context.WithValue(r.Context(), queryFilterKey{}, filter))
}

// hideQueries decides whether the response of a request has the queries of URLs.
func hideQueries(ctx context.Context, hide bool) {
	if filter, ok := ctx.Value(queryFilterKey{}).(*queryFilter); ok {
		filter.isActive = hide
	}
}

// limitToNamespace says that the response describes only jobs of one namespace.
func limitToNamespace(ctx context.Context, namespace string) {
	hideQueries(ctx, !maySeePrivate(ctx, namespace))
}

func (f *queryFilter) Write(p []byte) (int, error) {
	if !f.isActive {
		return f.ResponseWriter.Write(p)
	}
	_, err := f.ResponseWriter.Write(redactQueries(p))
	return len(p), err
}

// Unwrap is for [http.ResponseController].
func (f *queryFilter) Unwrap() http.ResponseWriter { return f.ResponseWriter }
