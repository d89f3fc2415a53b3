package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A run over several regions is answered by its home region, whichever region is asked. The others have only a share of
// it. A run that a region does not know at all may also belong to another one.

// toHome passes requests about runs of other regions on to their home region. That region checks the caller's rights.
func (a *API) toHome(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ref, below, ok := runIn(r.URL)
		if !ok || a.Server == nil {
			next.ServeHTTP(w, r)
			return
		}
		run, home, err := a.homeOf(r, ref)
		if err != nil {
			writeProblem(w, a.log, err)
			return
		}
		if home == "" {
			next.ServeHTTP(w, r)
			return
		}
		by, err := a.reachHome(run, home)
		if err != nil {
			if _, unknown := a.mayRead(r); unknown != nil {
				err = unknown
			}
			writeProblem(w, a.log, err)
			return
		}
		there := r.Clone(r.Context())
		there.URL.RawPath = below(run)
		if there.URL.Path, err = url.PathUnescape(there.URL.RawPath); err != nil {
			writeProblem(w, a.log, err)
			return
		}
		there.Header.Set(proxy.HeaderRoute, proxy.RouteToHome)
		a.proxy.Forward(w, there, by)
	})
}

// runIn returns the run that the path of a request names, and a function that names another one in the same path.
func runIn(u *url.URL) (ref string, below func(run sheaf.RunID) string, ok bool) {
	for _, prefix := range []string{"/v1/job/", "/v1/partition/"} {
		rest, is := strings.CutPrefix(u.EscapedPath(), prefix)
		if !is {
			continue
		}
		name, _, _ := strings.Cut(rest, "/")
		ref, err := url.PathUnescape(name)
		return ref, func(run sheaf.RunID) string { return prefix + string(run) + rest[len(name):] }, err == nil && ref != ""
	}
	return "", nil, false
}

// homeOf returns the ID of the run that a request names, and its home region if that is another one, or else "".
func (a *API) homeOf(r *http.Request, ref string) (sheaf.RunID, string, error) {
	namespace := orDefault(r.URL.Query().Get("namespace"))
	snap := a.Server.Snapshot()
	x := snap.Run(sheaf.RunID(ref))
	if x == nil || x.Job.Namespace != namespace {
		who, err := a.mayRead(r)
		if err != nil {
			return "", "", nil //nolint:nilerr // the endpoint refuses the caller
		}
		if x, err = findRun(snap, namespace, ref, who); err != nil {
			if sheaf.ClassOf(err) != sheaf.NotFound || snap.Tombstone(sheaf.RunID(ref)) != nil || !a.mayAskOthers(r, ref) {
				return "", "", nil //nolint:nilerr // the endpoint says so
			}
			home, err := a.proxy.FindHome(r.Context(), ref, namespace, secretOf(r))
			return sheaf.RunID(ref), home, err
		}
	}
	switch {
	case x.Share == nil:
		return x.ID, "", nil
	case r.Header.Get(proxy.HeaderRoute) == proxy.RouteToHome:
		return "", "", notHome(x)
	}
	return x.ID, x.Share.Home, nil
}

// notHome returns the error for a region that is taken for the home of a run, but has only a share of it.
func notHome(x *state.Run) error {
	return sheaf.Conflict.Errorf("run %s belongs to region %q, and that region does not know it as its own", x.ID, x.Share.Home).
		WithField("job").WithHint("that region may have been restored from an older snapshot: see `agent region list`")
}

// secretOf returns the token that a request presents, or "".
func secretOf(r *http.Request) string {
	return tokenIn(r.Header.Get(api.HeaderToken), r.Header.Get("Authorization"))
}

// mayRead returns the rights of a request's sender in this region.
func (a *API) mayRead(r *http.Request) (*acl.ACL, error) {
	if !a.ACL {
		return acl.Management, nil
	}
	who, err := a.identify(r.Context(), secretOf(r))
	if err != nil {
		return nil, err
	}
	if !who.acl.AllowsSomewhere(acl.ReadJobs) {
		return nil, who.lacks(acl.ReadJobs, "")
	}
	return who.acl, nil
}

// mayAskOthers reports whether a run that this region does not know may be looked for in others. That needs its whole
// ID. If the caller has named a region, only that one counts.
func (a *API) mayAskOthers(r *http.Request, ref string) bool {
	return a.Regions != nil && r.Header.Get(proxy.HeaderRoute) == "" && r.Header.Get(callerRegion) == "" &&
		sheaf.CheckName("run", ref) == nil && a.verifyRead(r.Context(), r.URL.Query().Get("stale") == "true") == nil &&
		a.Server.Snapshot().Run(sheaf.RunID(ref)) == nil
}

// reachHome returns a transport to the home region of a run.
func (a *API) reachHome(run sheaf.RunID, home string) (http.RoundTripper, error) {
	if a.Regions == nil {
		return nil, sheaf.Unavailable.Errorf("run %s belongs to region %q, and this server belongs to no federation", run, home).
			WithField("region").WithHint("add the federation block to its configuration again")
	}
	by, err := a.Regions.To(home)
	if err != nil {
		said := problemOf(err)
		return nil, sheaf.Unavailable.Errorf("run %s belongs to region %q, which does not answer: %s", run, home, said.Detail).
			WithField("region").WithHint(said.Hint)
	}
	return by, nil
}

// submitAtHome submits a job to another region if a run with its ID belongs there already, so that there is never a
// second one. It returns nil if the run is new or belongs to this region.
func (a *API) submitAtHome(ctx context.Context, in submitBody, job *sheaf.Job) (*Body[api.SubmitReply], error) {
	who, home := accessOf(ctx), ""
	x := a.Server.Snapshot().Run(in.ID)
	switch {
	case x != nil && x.Share == nil:
		return nil, nil
	case x != nil && who.asked == proxy.RouteToHome:
		return nil, notHome(x)
	case x != nil:
		home = x.Share.Home
	case job.Multiregion == nil || a.Regions == nil || who.asked == proxy.RouteToHome:
		return nil, nil
	default:
		var err error
		home, err = a.proxy.FindHome(ctx, string(in.ID), job.Namespace, who.secret)
		if sheaf.ClassOf(err) == sheaf.NotFound {
			return nil, nil // a region that does not answer prevents no new runs
		}
		if home == "" || err != nil {
			return nil, err
		}
	}
	_, err := a.reachHome(in.ID, home)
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
	journeyOf(ctx).elsewhere = true
	out := new(Body[api.SubmitReply])
	return out, resp.Decode(&out.Body)
}
