package command

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

func nodeDrain(e *env) *cobra.Command {
	var req api.DrainRequest
	var deadline time.Duration
	var noWait bool
	c := newCommand("drain NODE", "Drain a client, so that it can be stopped",
		"Drains a node, so that it can be stopped without losing work. It gets no new partitions, and partitions that have not "+
			"started move to other nodes. Running ones continue until the deadline, and then run again elsewhere without using up a "+
			"retry. The node's outputs are copied to other nodes. The command waits until the node is empty; interrupting the command "+
			"does not stop the drain. Afterwards, stop the agent and remove the node with `agent node purge`, or use the node again "+
			"with `agent node eligibility -enable`.",
		func(c *cobra.Command, args []string) error {
			client, err := e.conn.Client()
			if err != nil {
				return err
			}
			if req.Cancel && (req.Force || c.Flags().Changed("deadline")) {
				return exit.Usagef("-cancel cannot be combined with -force or -deadline")
			}
			if req.Force {
				ignored.Force.Warn(e.ui, c.Flags())
			}
			if deadline > 0 {
				req.Deadline = deadline.String()
			}
			p, err := client.DrainNode(c.Context(), args[0], req)
			if err != nil {
				return err
			}
			if !req.Cancel && !noWait {
				if p, err = watchDrain(c.Context(), e.ui, client, p, func(sheaf.DrainProgress) error { return nil }); err != nil {
					return err
				}
			}
			return e.ui.Resultf(p, string(p.Node.ID), "%s %s: %s", p.Node.ID, p.Node.Name, describeDrain(p))
		})
	c.Flags().DurationVar(&deadline, "deadline", defaultDrainDeadline,
		"stop partitions that still run after this time; 0 waits without a limit")
	c.Flags().BoolVar(&req.Force, "force", false, "stop running partitions immediately")
	c.Flags().BoolVar(&noWait, "no-wait", false, "exit without waiting until the node is empty")
	c.Flags().BoolVar(&req.Cancel, "cancel", false, "cancel the drain and use the node again")
	return c
}

// defaultDrainDeadline is how long the tasks of a node that is being drained may still run.
const defaultDrainDeadline = time.Hour

// drainPollInterval is how often the progress of a drain is requested.
const drainPollInterval = 500 * time.Millisecond

// watchDrain waits until a node is drained, and prints changes in its progress. An error of check ends the wait.
func watchDrain(ctx context.Context, ui *output.UI, client *api.Client, p sheaf.DrainProgress,
	check func(sheaf.DrainProgress) error) (sheaf.DrainProgress, error) {
	printed := ""
	for {
		switch d := p.Node.Drain; {
		case d == nil:
			return p, sheaf.Conflict.New("draining node " + string(p.Node.ID) + " was cancelled")
		case d.Done != nil:
			return p, nil
		}
		if status := describeDrain(p); status != printed {
			printed = status
			if _, err := fmt.Fprintln(ui.Stderr, status); err != nil {
				return p, err
			}
		}
		err := cmp.Or(check(p), wait.Sleep(ctx, drainPollInterval))
		if err != nil {
			return p, err
		}
		if p, _, err = client.DrainProgress(ctx, string(p.Node.ID), api.Read{}); err != nil {
			return p, err
		}
	}
}

// describeDrain describes the progress of a drain.
func describeDrain(p sheaf.DrainProgress) string {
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

func nodeEligibility(e *env) *cobra.Command {
	var enable, disable bool
	c := apiCommand(e, "eligibility NODE", "Set whether a node gets new work",
		"Sets whether a node gets new work. Its current work continues.",
		func(ctx context.Context, client *api.Client, node string) error {
			if enable == disable {
				return exit.Usagef("set either -enable or -disable")
			}
			n, err := client.SetEligibility(ctx, node, enable)
			if err != nil {
				return err
			}
			return printNodeState(e.ui, n, describeDrain(sheaf.DrainProgress{Node: n}))
		})
	c.Flags().BoolVar(&enable, "enable", false, "allow new work on the node")
	c.Flags().BoolVar(&disable, "disable", false, "allow no new work on the node")
	return c
}

// printNodeState prints the new state of a node.
func printNodeState(ui *output.UI, n sheaf.Node, state string) error {
	return ui.Resultf(n, string(n.ID), "%s %s: %s", n.ID, n.Name, state)
}
