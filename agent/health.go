package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

func (a *Agent) parseJobs(ctx context.Context, src jobspec.Source, vars map[string]string, takesSeveral bool) ([]*sheaf.Job, error) {
	opts := jobspec.Options{Vars: vars, Drivers: a.schemas(), IsStored: true}
	if takesSeveral {
		jobs, _, err := jobspec.ParsePipeline(ctx, src, opts)
		return jobs, err
	}
	job, _, err := jobspec.Parse(ctx, src, opts)
	return []*sheaf.Job{job}, err
}

func (a *Agent) readJob(data []byte) (*sheaf.Job, error) { return jobspec.ParseJSON(data, a.schemas()) }

// health reports whether the agent can do its work, and why not.
func (a *Agent) health(ctx context.Context) api.Health {
	h := api.Health{Live: true, Ready: true}
	notReady := func(reason string) { h.Ready, h.Reasons = false, append(h.Reasons, reason) }
	if a.keys != nil && time.Now().After(a.keys.Expires()) { // open connections last, but no peer accepts a new one
		notReady("the certificate expired at " + a.keys.Expires().UTC().Format(time.RFC3339))
	}
	if a.server != nil {
		if leader, _ := a.server.Leader(); leader == "" {
			notReady("the servers have no leader at present")
		} else if !a.hasCaughtUp(ctx) {
			notReady("this server is still catching up with the leader")
		}
		if reason := a.server.BootstrapWaitReason(); reason != "" {
			notReady("this server waits for a cluster: " + reason)
		}
	} else if len(a.gossip.Servers()) == 0 {
		notReady("no server is known yet")
		for _, m := range a.gossip.ForeignServers() {
			notReady(fmt.Sprintf("server %s at %s belongs to another cluster", m.Name, m.Address))
		}
	}
	if len(a.clients) > 0 && !isClosed(a.ready) {
		notReady("the client is not registered yet")
	}
	return h
}

// hasCaughtUp reports whether the server has applied its log. It waits only briefly, because probes have short timeouts.
func (a *Agent) hasCaughtUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
	defer cancel()
	return a.server.VerifyStale(ctx) == nil
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// announceReady closes ready once this agent's server accepts work and its clients have joined.
func (a *Agent) announceReady(ctx context.Context) error {
	if a.server != nil {
		select {
		case <-a.server.Ready():
		case <-ctx.Done():
			return nil
		}
	}
	select {
	case <-a.bootstrapped:
	case <-ctx.Done():
		return nil
	}
	for _, c := range a.clients {
		select {
		case <-c.Ready():
		case <-ctx.Done():
			return nil
		}
	}
	a.readyOnce.Do(func() { close(a.ready) })
	return nil
}
