package progress

import (
	"context"
	"net/url"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// retryDelay is the delay after a failed read, for example during an election.
	retryDelay = 500 * time.Millisecond
	// retryTimeout is how long reads may keep failing before the command fails.
	retryTimeout = time.Minute
	// goneAfter is how long a cluster may not respond before the user learns of it. An election is shorter.
	goneAfter = 10 * time.Second
	// probeInterval is the time between two probes of a cluster, and how long each may take.
	probeInterval = 2 * time.Second
)

// Retrier paces the repeats of a read that keeps failing. Its time counts from the first failure, because the last success may be as old
// as the sleep of a laptop. The zero value is ready.
type Retrier struct{ failingSince time.Time }

// Reset notes that a read has made progress.
func (r *Retrier) Reset() { r.failingSince = time.Time{} }

// Again waits after a failure, and reports whether the read may be repeated.
func (r *Retrier) Again(ctx context.Context) bool {
	if awaitCluster(ctx) || r.failingSince.IsZero() {
		r.failingSince = time.Now()
	}
	return time.Since(r.failingSince) <= retryTimeout && wait.Sleep(ctx, retryDelay) == nil
}

// Summary returns the summary of a run, and retries while it is unavailable.
func Summary(ctx context.Context, client *api.Client, run string) (sheaf.RunSummary, error) {
	for retrier := new(Retrier); ; {
		s, _, err := client.Summary(ctx, run, api.Read{})
		if sheaf.ClassOf(err) != sheaf.Unavailable || !retrier.Again(ctx) {
			return s, err
		}
	}
}

// clusterKey is the key of the client in a context of [OutlastOutages].
type clusterKey struct{}

// OutlastOutages returns a context under which the readers of a run wait for as long as the cluster is unreachable. The user learns of
// each outage, until stop is called.
func OutlastOutages(ctx context.Context, ui *output.UI, client *api.Client) (_ context.Context, stop func()) {
	probeCtx, stop := context.WithCancel(ctx)
	go reportOutages(probeCtx, ui, client)
	return context.WithValue(ctx, clusterKey{}, client), stop
}

// awaitCluster waits while the cluster of [OutlastOutages] is unreachable, and reports whether it was.
func awaitCluster(ctx context.Context) (waited bool) {
	client, ok := ctx.Value(clusterKey{}).(*api.Client)
	for ok && isUnreachable(ctx, client) && wait.Sleep(ctx, retryDelay) == nil {
		waited = true
	}
	return waited
}

func isUnreachable(ctx context.Context, client *api.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	_, _, err := client.Runs(ctx, api.Read{Params: url.Values{"per_page": {"1"}}}) // unlike an agent's health, it needs a leader
	return ctx.Err() != nil || sheaf.ClassOf(err) == sheaf.Unavailable
}

func reportOutages(ctx context.Context, ui *output.UI, client *api.Client) {
	var failingSince time.Time
	reported := false
	for wait.Sleep(ctx, probeInterval) == nil {
		unreachable := isUnreachable(ctx, client)
		switch {
		case ctx.Err() != nil:
			return
		case !unreachable:
			if reported {
				ui.Notef("the cluster responds again")
			}
			failingSince, reported = time.Time{}, false
		case failingSince.IsZero():
			failingSince = time.Now()
		case !reported && time.Since(failingSince) >= goneAfter:
			reported = true
			ui.Warnf("the cluster at %s has not responded for %s\nthis command waits until it is back; to give up, press Ctrl-C",
				client.Address(), output.Duration(goneAfter))
		}
	}
}
