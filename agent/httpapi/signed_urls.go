package httpapi

import (
	"context"
	"net/http"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// The query of a URL may be a signature, which grants access to the data. Responses about jobs therefore show queries only to callers who
// could submit such a job themselves. The text is filtered as it is written, because a URL may be in any string of a job.

// urlQuery matches a URL with a query, in JSON or HCL. A backslash before a quote ends it.
var urlQuery = lazy.Regexp(`(?i)(https?://[^\s"'?\\]+\?)(?:[^\s"'\\]|\\u[0-9a-f]{4})+`)

// queryFilter is the writer of a response that needs only read-jobs. Each write has whole strings.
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
	hideQueries(ctx, !aclFrom(ctx).Allows(SubmitJobs, namespace))
}

func (f *queryFilter) Write(p []byte) (int, error) {
	if !f.isActive {
		return f.ResponseWriter.Write(p)
	}
	_, err := f.ResponseWriter.Write(urlQuery().ReplaceAll(p, []byte("${1}redacted")))
	return len(p), err
}

// Unwrap is for [http.ResponseController].
func (f *queryFilter) Unwrap() http.ResponseWriter { return f.ResponseWriter }
