package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A run over several regions is served by its home region, whichever region gets the request. The others have only a share of it.
// A run that a region does not know at all may also belong to another one.

// forwardToHome forwards requests about runs of other regions to their home region. That region checks the caller's permissions.
func (a *API) forwardToHome(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ref, pathFor, ok := parseRunPath(r.URL)
		if !ok || a.Server == nil {
			next.ServeHTTP(w, r)
			return
		}
		run, home, err := a.findHome(r, ref)
		if err != nil {
			writeProblem(w, a.log, err)
			return
		}
		if home == "" {
			next.ServeHTTP(w, r)
			return
		}
		transport, err := a.homeTransport(run, home)
		if err != nil {
			if _, authErr := a.readerACL(r); authErr != nil {
				err = authErr
			}
			writeProblem(w, a.log, err)
			return
		}
		forwarded := r.Clone(r.Context())
		forwarded.URL.RawPath = pathFor(run)
		if forwarded.URL.Path, err = url.PathUnescape(forwarded.URL.RawPath); err != nil {
			writeProblem(w, a.log, err)
			return
		}
		forwarded.Header.Set(proxy.HeaderRoute, proxy.RouteToHome)
		a.proxy.Forward(w, forwarded, transport)
	})
}

// parseRunPath returns the run that the path of a request names, and a function that names another one in the same path.
func parseRunPath(u *url.URL) (ref string, pathFor func(run sheaf.RunID) string, ok bool) {
	for _, prefix := range []string{"/v1/job/", "/v1/partition/"} {
		rest, matches := strings.CutPrefix(u.EscapedPath(), prefix)
		if !matches {
			continue
		}
		name, _, _ := strings.Cut(rest, "/")
		ref, err := url.PathUnescape(name)
		return ref, func(run sheaf.RunID) string { return prefix + string(run) + rest[len(name):] }, err == nil && ref != ""
	}
	return "", nil, false
}

// findHome returns the ID of the run that a request names, and its home region if that is another one, or else "".
func (a *API) findHome(r *http.Request, ref string) (sheaf.RunID, string, error) {
	namespace := orDefault(r.URL.Query().Get("namespace"))
	snap := a.Server.Snapshot()
	local := snap.Run(sheaf.RunID(ref))
	if local == nil || local.Job.Namespace != namespace {
		who, err := a.readerACL(r)
		if err != nil {
			return "", "", nil //nolint:nilerr // the endpoint rejects the caller
		}
		local, err = findRun(snap, namespace, ref, who)
		if share := latestShare(snap, namespace, ref); err != nil && share != nil && showsProgress(r) && who.Allows(ReadJobs, namespace) {
			local, err = share, nil
		}
		if err != nil {
			if sheaf.ClassOf(err) != sheaf.NotFound || snap.Tombstone(sheaf.RunID(ref)) != nil || !a.maySearchRegions(r, ref) {
				return "", "", nil //nolint:nilerr // the endpoint reports it
			}
			home, err := a.proxy.FindHome(r.Context(), ref, namespace, requestSecret(r))
			return sheaf.RunID(ref), home, err
		}
	}
	switch {
	case local.Share == nil:
		return local.ID, "", nil
	case r.Header.Get(proxy.HeaderRoute) == proxy.RouteToHome:
		return "", "", notHomeError(local)
	}
	return local.ID, local.Share.Home, nil
}

// latestShare returns the newest share that other regions have sent of a job, or nil.
func latestShare(snap *state.Snapshot, namespace, name string) *state.Run {
	for r := range snap.NewestRuns(namespace, name) {
		if r.Share != nil && r.Share.Lists == "" {
			return r
		}
	}
	return nil
}

// showsProgress reports whether a request only asks how a run is doing. Only then may a name stand for the job of another region: a
// script that stops "daily" or fetches its result must never get a stranger's run.
func showsProgress(r *http.Request) bool {
	return r.Method == http.MethodGet && (strings.HasPrefix(r.URL.Path, "/v1/partition/") && !strings.HasSuffix(r.URL.Path, "/checkout") ||
		slices.Contains([]string{"summary", "partitions", "errors", "explain", "logs"}, path.Base(r.URL.Path)))
}

// notHomeError returns the error for a region that is considered the home of a run, but has only a share of it.
func notHomeError(local *state.Run) error {
	return sheaf.Conflict.Errorf("run %s belongs to region %q, and that region does not know it as its own", local.ID, local.Share.Home).
		WithField("job").WithHint("that region may have been restored from an older snapshot: see `agent region list`")
}

// requestSecret returns the token that a request presents, or "".
func requestSecret(r *http.Request) string {
	return parseToken(r.Header.Get(api.HeaderToken), r.Header.Get("Authorization"))
}

// readerACL returns the permissions of a request's sender in this region.
func (a *API) readerACL(r *http.Request) (*acl.ACL, error) {
	if !a.ACL {
		return acl.Management, nil
	}
	who, err := a.identify(r.Context(), requestSecret(r))
	if err != nil {
		return nil, err
	}
	if !who.acl.AllowsSomewhere(acl.ReadJobs) {
		return nil, who.missingCapabilityError(acl.ReadJobs, "")
	}
	return who.acl, nil
}

// maySearchRegions reports whether a run that this region does not know may be searched for in others. That needs its full ID. If
// the caller has named a region, only that one counts.
func (a *API) maySearchRegions(r *http.Request, ref string) bool {
	return a.Regions != nil && r.Header.Get(proxy.HeaderRoute) == "" && r.Header.Get(headerCallerRegion) == "" &&
		sheaf.CheckName("run", ref) == nil && a.verifyRead(r.Context(), r.URL.Query().Get("stale") == "true") == nil &&
		a.Server.Snapshot().Run(sheaf.RunID(ref)) == nil
}

// homeTransport returns a transport to the home region of a run.
func (a *API) homeTransport(run sheaf.RunID, home string) (http.RoundTripper, error) {
	if a.Regions == nil {
		return nil, sheaf.Unavailable.Errorf("run %s belongs to region %q, and this server belongs to no federation", run, home).
			WithField("region").WithHint("add the federation block to its configuration again")
	}
	transport, err := a.Regions.To(home)
	if err != nil {
		problem := toProblem(err)
		return nil, sheaf.Unavailable.Errorf("run %s belongs to region %q, which does not answer: %s", run, home, problem.Detail).
			WithField("region").WithHint(problem.Hint)
	}
	return transport, nil
}

// submitAtHome submits a job to another region if a run with its ID belongs there already, so that there is never a
// second one. It returns nil if the run is new or belongs to this region.
func (a *API) submitAtHome(ctx context.Context, in submitBody, job *sheaf.Job) (*Body[api.SubmitReply], error) {
	who, home := accessFrom(ctx), ""
	local := a.Server.Snapshot().Run(in.ID)
	switch {
	case local != nil && local.Share == nil:
		return nil, nil
	case local != nil && who.route == proxy.RouteToHome:
		return nil, notHomeError(local)
	case local != nil:
		home = local.Share.Home
	case job.Multiregion == nil || a.Regions == nil || who.route == proxy.RouteToHome:
		return nil, nil
	default:
		var err error
		home, err = a.proxy.FindHome(ctx, string(in.ID), job.Namespace, who.secret)
		if sheaf.ClassOf(err) == sheaf.NotFound {
			return nil, nil // a region that does not respond prevents no new runs
		}
		if home == "" || err != nil {
			return nil, err
		}
	}
	_, err := a.homeTransport(in.ID, home)
	if err != nil {
		return nil, err
	}
	if in.table != nil {
		in.Job, err = jobWithRows(*job, in.table)
	} else {
		in.Job, err = json.Marshal(job) // with the namespace of the request
	}
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("encode the job for region %q: %w", home, err)
	}
	resp, err := a.proxy.CallRegion(ctx, home, http.MethodPut, "/v1/jobs", who.secret, http.Header{proxy.HeaderRoute: {proxy.RouteToHome}},
		body)
	if err != nil {
		return nil, err
	}
	auditEntryFrom(ctx).forwarded = true
	out := new(Body[api.SubmitReply])
	return out, resp.Decode(&out.Body)
}
