package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A run over several regions is answered by its home region, whichever region is asked. The others have only a share of
// it. A run that a region does not know at all may also belong to another one.

const (
	// askedAs says why a region is asked about a run, so that no request goes in circles: asRegion, asHome, or nothing.
	askedAs  = "X-Sheaf-Asked"
	asRegion = "region" // the caller named this region: only the home of a share is asked instead
	asHome   = "home"   // another region takes this one for the home of the run: nobody else is asked

	// searchTimeout bounds the search for a run in all regions.
	searchTimeout = 1500 * time.Millisecond
	// maxFound is how many runs of other regions are remembered, and foundFor how long after they were last asked for.
	maxFound = 1024
	foundFor = time.Minute
)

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
		there.Header.Set(askedAs, asHome)
		a.pass(w, there, by)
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
			home, err := a.search(r.Context(), question{ref, namespace, secretOf(r)})
			return sheaf.RunID(ref), home, err
		}
	}
	switch {
	case x.Share == nil:
		return x.ID, "", nil
	case r.Header.Get(askedAs) == asHome:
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
	return a.Regions != nil && r.Header.Get(askedAs) == "" && r.Header.Get(callerRegion) == "" &&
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

// question asks for a run by its ID, with the caller's token.
type question struct{ run, namespace, secret string }

// found remembers in which regions runs were found.
type found struct {
	mu   sync.Mutex
	runs map[string]place
}

type place struct {
	region string
	until  time.Time
}

func (f *found) recall(run string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.runs[run]
	if time.Now().After(p.until) {
		delete(f.runs, run)
		return ""
	}
	f.runs[run] = place{p.region, time.Now().Add(foundFor)}
	return p.region
}

func (f *found) remember(run, region string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.runs == nil || len(f.runs) >= maxFound {
		f.runs = map[string]place{}
	}
	f.runs[run] = place{region, time.Now().Add(foundFor)}
}

// search asks all other regions for a run at once, and returns the one that it belongs to, or "". If a region did not
// answer and no other has the run, the error says so.
func (a *API) search(ctx context.Context, q question) (string, error) {
	if region := a.found.recall(q.run); region != "" {
		return region, nil
	}
	release, err := a.waits.take()
	if err != nil {
		return "", err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	var mu sync.Mutex
	var in, silent []string
	var all sync.WaitGroup
	for _, x := range a.Regions.List() {
		if x.Self {
			continue
		}
		all.Go(func() {
			has, err := a.has(ctx, x.Name, q)
			mu.Lock()
			defer mu.Unlock()
			if has {
				in = append(in, x.Name)
			} else if err != nil {
				silent = append(silent, x.Name)
			}
		})
	}
	all.Wait()
	slices.Sort(in)
	slices.Sort(silent)
	switch {
	case len(in) == 1:
		a.found.remember(q.run, in[0])
		return in[0], nil
	case len(in) > 1:
		return "", sheaf.Conflict.Errorf("several regions have a run %q: %s", q.run, strings.Join(in, ", ")).WithField("job").
			WithHint("name one with -region")
	case len(silent) > 0:
		return "", sheaf.NotFound.Errorf("no run or job is called %q, but not all regions have answered: %s", q.run,
			strings.Join(silent, ", ")).WithField("job").WithHint("`agent job list` lists the runs, and `agent region list` the regions")
	}
	return "", nil
}

// has reports whether a run belongs to a region, as far as the caller may see it. An error means that the region did not
// answer.
func (a *API) has(ctx context.Context, region string, q question) (bool, error) {
	ask := url.Values{"prefix": {q.run}, "per_page": {"1"}, "namespace": {q.namespace}}
	status, answer, err := a.ask(ctx, region, http.MethodGet, "/v1/jobs?"+ask.Encode(), q.secret, nil, nil)
	if err != nil {
		return false, err
	}
	var runs []sheaf.RunStub
	if status >= http.StatusInternalServerError {
		return false, saidBy(region, status, answer)
	}
	if status != http.StatusOK || json.Unmarshal(answer, &runs) != nil {
		return false, nil // the caller may not see it
	}
	return len(runs) == 1 && string(runs[0].ID) == q.run, nil
}

// submitAtHome submits a job to another region if a run with its ID belongs there already, so that there is never a
// second one. It returns nil if the run is new or belongs to this region.
func (a *API) submitAtHome(ctx context.Context, in submitBody, job *sheaf.Job) (*Body[api.SubmitReply], error) {
	who, home := accessOf(ctx), ""
	x := a.Server.Snapshot().Run(in.ID)
	switch {
	case x != nil && x.Share == nil:
		return nil, nil
	case x != nil && who.asked == asHome:
		return nil, notHome(x)
	case x != nil:
		home = x.Share.Home
	case job.Multiregion == nil || a.Regions == nil || who.asked == asHome:
		return nil, nil
	default:
		var err error
		home, err = a.search(ctx, question{string(in.ID), job.Namespace, who.secret})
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
	status, answer, err := a.ask(ctx, home, http.MethodPut, "/v1/jobs", who.secret, http.Header{askedAs: {asHome}}, body)
	if err != nil {
		return nil, err
	}
	journeyOf(ctx).elsewhere = true
	if status >= http.StatusBadRequest {
		return nil, saidBy(home, status, answer)
	}
	out := new(Body[api.SubmitReply])
	if err := json.Unmarshal(answer, &out.Body); err != nil {
		return nil, fmt.Errorf("read the answer of region %q: %w", home, err)
	}
	return out, nil
}
