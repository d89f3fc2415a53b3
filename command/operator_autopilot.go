package command

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) operatorAutopilot() *cobra.Command {
	return grouped("autopilot", "Configure how servers become voters and are removed", e.autopilotGet(), e.autopilotSet(),
		e.autopilotState())
}

func (e *env) printAutopilot(a api.AutopilotConfig) error {
	if ok, err := e.shaped(a, fmt.Sprint(a.ModifyIndex)); ok {
		return err
	}
	return e.table([][]string{
		{"SETTING", "VALUE"},
		{"cleanup-dead-servers", fmt.Sprint(a.CleanupDeadServers)},
		{"dead-server-after", a.DeadServerAfter.String()},
		{"last-contact-threshold", a.LastContactThreshold.String()},
		{"max-trailing-logs", fmt.Sprint(a.MaxTrailingLogs)},
		{"min-quorum", fmt.Sprint(a.MinQuorum)},
		{"server-stabilization-time", a.ServerStabilizationTime.String()},
	})
}

func (e *env) autopilotGet() *cobra.Command {
	return &cobra.Command{
		Use: "get-config", Short: "Show autopilot's settings", Args: args(0, "no arguments"),
		Long: "Prints the settings that control when servers become voters and when they are removed.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			a, err := client.AutopilotConfig(c.Context())
			if err != nil {
				return err
			}
			return e.printAutopilot(a)
		},
	}
}

func (e *env) autopilotSet() *cobra.Command {
	var given sheaf.Autopilot
	var after, contact, stable time.Duration
	c := &cobra.Command{
		Use: "set-config", Short: "Change autopilot's settings", Args: args(0, "no arguments"),
		Long: "Changes the given settings and keeps the others.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			a, err := client.AutopilotConfig(c.Context())
			if err != nil {
				return err
			}
			changed := false
			for flag, take := range map[string]func(){
				"cleanup-dead-servers":      func() { a.CleanupDeadServers = given.CleanupDeadServers },
				"dead-server-after":         func() { a.DeadServerAfter = sheaf.Duration(after) },
				"last-contact-threshold":    func() { a.LastContactThreshold = sheaf.Duration(contact) },
				"max-trailing-logs":         func() { a.MaxTrailingLogs = given.MaxTrailingLogs },
				"min-quorum":                func() { a.MinQuorum = given.MinQuorum },
				"server-stabilization-time": func() { a.ServerStabilizationTime = sheaf.Duration(stable) },
			} {
				if c.Flags().Changed(flag) {
					take()
					changed = true
				}
			}
			if !changed {
				return usage("no change is given: see `%s -help`", c.CommandPath())
			}
			if a, err = client.SetAutopilotConfig(c.Context(), a); err != nil {
				return err
			}
			return e.printAutopilot(a)
		},
	}
	f := c.Flags()
	f.BoolVar(&given.CleanupDeadServers, "cleanup-dead-servers", true, "remove dead servers, as long as a quorum remains")
	f.DurationVar(&after, "dead-server-after", 0, "how long a server must be unreachable to count as dead")
	f.DurationVar(&contact, "last-contact-threshold", 0, "maximum time since a healthy server's last contact with the leader")
	f.Uint64Var(&given.MaxTrailingLogs, "max-trailing-logs", 0, "maximum number of log entries that a healthy server is behind")
	f.Uint32Var(&given.MinQuorum, "min-quorum", 0, "minimum number of voters to keep, even dead ones; 0 keeps only a quorum")
	f.DurationVar(&stable, "server-stabilization-time", 0, "how long a new server must be healthy before it becomes a voter")
	return c
}

func (e *env) autopilotState() *cobra.Command {
	return &cobra.Command{
		Use: "state", Short: "Show whether the servers are healthy", Args: args(0, "no arguments"),
		Long: "Prints each server's health as the leader sees it, and how many servers can fail without losing the quorum.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			s, err := client.AutopilotState(c.Context())
			if err != nil {
				return err
			}
			if ok, err := e.shaped(s, s.Leader); ok {
				return err
			}
			fmt.Fprintf(e.out, "healthy            %v\nfailure tolerance  %d\nleader             %s\n\n",
				s.Healthy, s.FailureTolerance, s.Leader)
			rows := [][]string{serverHeading}
			for _, x := range s.Servers {
				rows = append(rows, serverRow(x))
			}
			return e.table(rows)
		},
	}
}
