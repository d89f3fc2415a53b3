package temporary

import (
	"context"
	"errors"
	"os"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// KeepResults makes the cluster keep its data for the next command with this jobspec on this kind of target, which then reuses finished
// partitions. It must precede Start, and Close must follow.
func (c *Cluster) KeepResults(jobspec, kind string) {
	var err error
	c.state, err = statedir.OpenPipeline(jobspec, kind)
	c.isKept = err == nil
	if !c.isKept {
		c.env.UI.Warnf("this run reuses and keeps no results: %s", phrase.WithHint(err))
		return
	}
	c.state.Describe(c.env.UI.Warn, statedir.Description{Command: jobspec + " -on " + kind, IsLasting: true})
}

// StateDir returns the directory of KeepResults, or "" if there is none.
func (c *Cluster) StateDir() string {
	if !c.isKept {
		return ""
	}
	return c.state.Path
}

// forgetEarlierCommand stops the runs that the data directory has, and makes its transient nodes ineligible. Those are gone, but would
// get work until their leases end.
func forgetEarlierCommand(ctx context.Context, client *api.Client) error {
	if err := (&pipeline.Pipeline{Client: client}).StopEarlierRuns(ctx); err != nil {
		return err
	}
	nodes, _, err := client.Nodes(ctx, api.Read{})
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Transient == nil || n.Status != sheaf.NodeReady {
			continue
		}
		if _, err := client.SetEligibility(ctx, string(n.ID), false); err != nil {
			return err
		}
	}
	return nil
}

// withDataDir calls use with the data directory of the agent.
func (c *Cluster) withDataDir(use func(dir string) error) error {
	if c.isKept {
		return c.withKeptDir(use)
	}
	var err error
	if c.state, err = statedir.OpenTemporary(); err == nil { // otherwise only `last` does not work
		defer c.state.Close()
	}
	return localagent.WithScratchDir(c.state, c.submitted.Load, use)
}

// withKeptDir calls use with the directory in the state. If the agent does not start there but does in a new one, that replaces it.
func (c *Cluster) withKeptDir(use func(dir string) error) error {
	dir := c.state.AgentDir()
	err := use(dir)
	if err == nil || c.agent != nil {
		return err
	}
	if errors.Is(err, level.ErrNewer) {
		return statedir.NewerError(c.state.Path)
	}
	aside := dir + ".unusable"
	if errors.Join(statedir.RemoveAll(aside), os.Rename(dir, aside)) != nil {
		return err
	}
	c.env.UI.Warnf("cannot use the state of earlier runs, so everything runs: %v", err)
	err = use(dir)
	if c.agent == nil { // the state was not the reason
		return errors.Join(err, statedir.RemoveAll(dir), os.Rename(aside, dir))
	}
	return errors.Join(err, statedir.RemoveAll(aside))
}
