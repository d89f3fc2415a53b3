package harness

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// TryQuery probes one running agent after another, servers first, until one responds or Timeout has passed. It does not
// retry errors of the request itself, such as "not found". Any goroutine may call it.
func TryQuery[T any](c *Cluster, request func(context.Context, *Agent) (T, error)) (response T, err error) {
	err = errors.New("no agent is running")
	Eventually(Timeout, func() bool {
		for _, a := range c.All() {
			if !a.Running() {
				continue
			}
			if response, err = Probe(func(ctx context.Context) (T, error) { return request(ctx, a) }); err == nil {
				return true
			}
			err = fmt.Errorf("%s: %w", a.Name, err)
			switch sheaf.ClassOf(err) {
			case sheaf.NotFound, sheaf.Denied, sheaf.Invalid, sheaf.Conflict:
				return true
			}
		}
		return false
	})
	return response, err
}

// Query is TryQuery for a request that must succeed. desc names the request in the failure.
func Query[T any](c *Cluster, desc string, request func(context.Context, *Agent) (T, error)) T {
	c.T.Helper()
	response, err := TryQuery(c, request)
	if err != nil {
		c.T.Fatalf("%s: %v", desc, err)
	}
	return response
}

// QueryAll is Query for all pages of a list.
func QueryAll[T any](c *Cluster, desc string, list func(context.Context, *api.Client, api.Read) ([]T, api.Meta, error)) (all []T) {
	c.T.Helper()
	for token := ""; ; {
		var meta api.Meta
		all = append(all, Query(c, desc, func(ctx context.Context, a *Agent) (page []T, err error) {
			page, meta, err = list(ctx, a.API, api.Read{Params: url.Values{"next_token": {token}, "per_page": {"1000"}}})
			return page, err
		})...)
		if token = meta.NextToken; token == "" {
			return all
		}
	}
}

// Nodes returns the nodes by name.
func (c *Cluster) Nodes() map[string]sheaf.Node {
	c.T.Helper()
	nodes := map[string]sheaf.Node{}
	for _, n := range QueryAll(c, "list the nodes",
		func(ctx context.Context, client *api.Client, r api.Read) ([]sheaf.Node, api.Meta, error) {
			return client.Nodes(ctx, r)
		}) {
		nodes[n.Name] = n
	}
	return nodes
}

// Runs returns all runs.
func (c *Cluster) Runs() []sheaf.RunStub {
	c.T.Helper()
	return QueryAll(c, "list the runs", func(ctx context.Context, client *api.Client, r api.Read) ([]sheaf.RunStub, api.Meta, error) {
		return client.Runs(ctx, r)
	})
}

// Parse parses a jobspec.
func (c *Cluster) Parse(hcl string) sheaf.Job {
	c.T.Helper()
	return Query(c, "parse a job", func(ctx context.Context, a *Agent) (sheaf.Job, error) {
		return a.API.Parse(ctx, api.ParseRequest{HCL: hcl})
	})
}

// Submit submits a jobspec as a run with this ID, which makes retries idempotent.
func (c *Cluster) Submit(run, hcl string) {
	c.T.Helper()
	job := c.Parse(hcl)
	Query(c, "submit "+run, func(ctx context.Context, a *Agent) (api.SubmitReply, error) {
		return a.API.Submit(ctx, api.SubmitRequest{ID: sheaf.RunID(run), Job: job})
	})
}

// Summary reads a run from any agent.
func (c *Cluster) Summary(run string) (sheaf.RunSummary, error) {
	return TryQuery(c, func(_ context.Context, a *Agent) (sheaf.RunSummary, error) { return ReadRun(a.API, run) })
}

// WaitRun waits until a run satisfies cond; see the function WaitRun. The run must exist.
func (c *Cluster) WaitRun(run, desc string, cond func(sheaf.RunSummary) bool) sheaf.RunSummary {
	c.T.Helper()
	return WaitRun(c.T, desc, func() (sheaf.RunSummary, error) {
		s, err := c.Summary(run)
		if err != nil {
			c.T.Fatalf("read run %s: %v", run, err)
		}
		return s, nil
	}, cond)
}

// WaitSuccess waits until a run ends, and fails the test unless it has succeeded.
func (c *Cluster) WaitSuccess(run string) sheaf.RunSummary {
	c.T.Helper()
	return c.WaitRun(run, run+" succeeds", func(s sheaf.RunSummary) bool { return s.Status == sheaf.RunSucceeded })
}

// Partitions returns all partitions of a run.
func (c *Cluster) Partitions(run string) []sheaf.Partition {
	c.T.Helper()
	return QueryAll(c, "list the partitions of "+run,
		func(ctx context.Context, client *api.Client, r api.Read) ([]sheaf.Partition, api.Meta, error) {
			return client.Partitions(ctx, run, r)
		})
}

// Partition returns one partition of a run.
func (c *Cluster) Partition(run string, index int) sheaf.Partition {
	c.T.Helper()
	return Query(c, fmt.Sprintf("read partition %d of %s", index, run), func(ctx context.Context, a *Agent) (sheaf.Partition, error) {
		p, _, err := a.API.Partition(ctx, run, index, api.Read{})
		return p, err
	})
}

// WaitCopies waits until every finished run and every upload is on two clients.
func (c *Cluster) WaitCopies() {
	c.T.Helper()
	for _, r := range c.Runs() {
		WaitFor(c.T, string(r.ID)+" has two copies", func() bool {
			s, err := c.Summary(string(r.ID))
			return err == nil && (s.Copies == nil || s.Copies.Outputs == 0)
		})
	}
	WaitFor(c.T, "nothing has only one copy", func() bool {
		report := Query(c, "read the copies", func(ctx context.Context, a *Agent) (sheaf.CopyReport, error) { return a.API.Copies(ctx) })
		return report.IsActive && len(report.Reasons) == 0
	})
}
