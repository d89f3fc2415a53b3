package command

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) nodeDrain() *cobra.Command {
	var req api.DrainRequest
	var deadline time.Duration
	var noWait bool
	c := &cobra.Command{
		Use: "drain NODE", Short: "Drain a client, so that it can be stopped",
		Long: "Drains a node, so that it can be stopped without losing work. It gets no new partitions, and partitions that have not started move to other nodes. Running ones " +
			"continue until the deadline, and then run again elsewhere without using up a retry. The node's outputs are copied to other nodes. The command waits until the node " +
			"is empty; interrupting the command does not stop the drain. Afterwards, stop the agent and remove the node with `agent node purge`, or use the node again with " +
			"`agent node eligibility -enable`.\n\n" + exitHelp,
		Args: args(1, "one node"),
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			if req.Cancel && (req.Force || c.Flags().Changed("deadline")) {
				return usage("-cancel cannot be combined with -force or -deadline")
			}
			if req.Force {
				e.idle(c, "with -force, which ends running partitions at once", "deadline")
			}
			if deadline > 0 {
				req.Deadline = deadline.String()
			}
			p, err := client.DrainNode(c.Context(), given[0], req)
			if err != nil {
				return err
			}
			if !req.Cancel && !noWait {
				if p, err = e.watchDrain(c.Context(), client, p); err != nil {
					return err
				}
			}
			if ok, err := e.shaped(p, string(p.Node.ID)); ok {
				return err
			}
			_, err = fmt.Fprintf(e.out, "%s %s: %s\n", p.Node.ID, p.Node.Name, drainText(p))
			return err
		},
	}
	c.Flags().DurationVar(&deadline, "deadline", time.Hour, "end partitions that still run after this time; 0 waits without a limit")
	c.Flags().BoolVar(&req.Force, "force", false, "end running partitions at once")
	c.Flags().BoolVar(&noWait, "no-wait", false, "exit without waiting until the node is empty")
	c.Flags().BoolVar(&req.Cancel, "cancel", false, "cancel the drain and use the node again")
	return c
}

// drainPoll is how often the progress of a drain is requested.
const drainPoll = 500 * time.Millisecond

// watchDrain waits until a node is drained, and prints changes in its progress.
func (e *env) watchDrain(ctx context.Context, client *api.Client, p sheaf.DrainProgress) (sheaf.DrainProgress, error) {
	told := ""
	for {
		switch d := p.Node.Drain; {
		case d == nil:
			return p, sheaf.Conflict.New("draining node " + string(p.Node.ID) + " was cancelled")
		case d.Done != nil:
			return p, nil
		}
		if now := drainText(p); now != told {
			told = now
			if _, err := fmt.Fprintln(e.err, now); err != nil {
				return p, err
			}
		}
		select {
		case <-ctx.Done():
			return p, ctx.Err()
		case <-time.After(drainPoll):
		}
		var err error
		if p, _, err = client.DrainProgress(ctx, string(p.Node.ID), api.Read{}); err != nil {
			return p, err
		}
	}
}

// drainText describes the progress of a drain.
func drainText(p sheaf.DrainProgress) string {
	switch d := p.Node.Drain; {
	case d == nil && p.Node.Eligible:
		return "in use"
	case d == nil:
		return "gets no new work"
	case d.Done != nil:
		return "empty; its agent can be stopped"
	}
	s := fmt.Sprintf("draining: %d executions and %d outputs are left", p.Running, p.Outputs)
	if len(p.Waiting) > 0 {
		s += " (" + strings.Join(p.Waiting, "; ") + ")"
	}
	return s
}

func (e *env) nodeEligibility() *cobra.Command {
	var enable, disable bool
	c := &cobra.Command{
		Use: "eligibility NODE", Short: "Set whether a node gets new work",
		Long: "Sets whether a node gets new work. Its current work continues.\n\n" + exitHelp, Args: args(1, "one node"),
		RunE: func(c *cobra.Command, given []string) error {
			if enable == disable {
				return usage("set either -enable or -disable")
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			n, err := client.SetEligibility(c.Context(), given[0], enable)
			if err != nil {
				return err
			}
			return e.node(n, drainText(sheaf.DrainProgress{Node: n}))
		},
	}
	c.Flags().BoolVar(&enable, "enable", false, "give it new work")
	c.Flags().BoolVar(&disable, "disable", false, "give it no new work")
	return c
}

func (e *env) nodePurge() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "purge NODE", Short: "Remove a node that is down",
		Long: "Removes a node that is down from the cluster. If it holds the only copies of outputs, this needs -force, and the outputs are lost.\n\n" +
			exitHelp, Args: args(1, "one node"),
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			n, err := client.PurgeNode(c.Context(), given[0], force)
			if err != nil {
				return err
			}
			return e.node(n, "removed")
		},
	}
	c.Flags().BoolVar(&force, "force", false, "remove it even if it holds the only copies of outputs")
	return c
}

// node prints the new state of a node.
func (e *env) node(n sheaf.Node, what string) error {
	if ok, err := e.shaped(n, string(n.ID)); ok {
		return err
	}
	_, err := fmt.Fprintf(e.out, "%s %s: %s\n", n.ID, n.Name, what)
	return err
}
