package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

func printAutopilot(ui *output.UI, conf api.AutopilotConfig) error {
	return ui.ResultTable(conf, [][]string{
		{"SETTING", "VALUE"},
		{"cleanup-dead-servers", fmt.Sprint(conf.CleanupDeadServers)},
		{"dead-server-after", conf.DeadServerAfter.String()},
		{"last-contact-threshold", conf.LastContactThreshold.String()},
		{"max-trailing-logs", fmt.Sprint(conf.MaxTrailingLogs)},
		{"min-quorum", fmt.Sprint(conf.MinQuorum)},
		{"server-stabilization-time", conf.ServerStabilizationTime.String()},
	}, fmt.Sprint(conf.ModifyIndex))
}

func autopilotGet(e *env) *cobra.Command {
	return apiCommand(e, "get-config", "Show autopilot's settings",
		"Prints the settings that control when servers become voters and when they are removed.",
		func(ctx context.Context, client *api.Client, _ string) error {
			conf, err := client.AutopilotConfig(ctx)
			if err != nil {
				return err
			}
			return printAutopilot(e.ui, conf)
		})
}

func autopilotSet(e *env) *cobra.Command {
	var flags sheaf.Autopilot

	c := newCommand("set-config", "Change autopilot's settings",
		"Changes the given settings and keeps the others.",
		func(c *cobra.Command, _ []string) error {
			client, err := e.conn.Client()
			if err != nil {
				return err
			}
			conf, err := client.AutopilotConfig(c.Context())
			if err != nil {
				return err
			}
			changed := false
			setters := map[string]func(){
				"cleanup-dead-servers":      func() { conf.CleanupDeadServers = flags.CleanupDeadServers },
				"dead-server-after":         func() { conf.DeadServerAfter = flags.DeadServerAfter },
				"last-contact-threshold":    func() { conf.LastContactThreshold = flags.LastContactThreshold },
				"max-trailing-logs":         func() { conf.MaxTrailingLogs = flags.MaxTrailingLogs },
				"min-quorum":                func() { conf.MinQuorum = flags.MinQuorum },
				"server-stabilization-time": func() { conf.ServerStabilizationTime = flags.ServerStabilizationTime },
			}
			for flag, apply := range setters {
				if c.Flags().Changed(flag) {
					apply()
					changed = true
				}
			}
			if !changed {
				return exit.Usagef("no change is given: see `%s -help`", c.CommandPath())
			}
			if conf, err = client.SetAutopilotConfig(c.Context(), conf); err != nil {
				return err
			}
			return printAutopilot(e.ui, conf)
		})
	f := c.Flags()
	f.BoolVar(&flags.CleanupDeadServers, "cleanup-dead-servers", true, "remove dead servers, as long as a quorum remains")
	f.DurationVar((*time.Duration)(&flags.DeadServerAfter), "dead-server-after", 0,
		"how long a server must be unreachable to count as dead")
	f.DurationVar((*time.Duration)(&flags.LastContactThreshold), "last-contact-threshold", 0,
		"maximum time since a healthy server's last contact with the leader")
	f.Uint64Var(&flags.MaxTrailingLogs, "max-trailing-logs", 0, "maximum number of log entries that a healthy server is behind")
	f.Uint32Var(&flags.MinQuorum, "min-quorum", 0, "minimum number of voters to keep, even dead ones; 0 keeps only a quorum")
	f.DurationVar((*time.Duration)(&flags.ServerStabilizationTime), "server-stabilization-time", 0,
		"how long a new server must be healthy before it becomes a voter")
	return c
}

func autopilotState(e *env) *cobra.Command {
	return apiCommand(e, "state", "Show whether the servers are healthy",
		"Prints each server's health as the leader sees it, and how many servers can fail without losing the quorum.",
		func(ctx context.Context, client *api.Client, _ string) error {
			s, err := client.AutopilotState(ctx)
			if err != nil {
				return err
			}
			if ok, err := e.ui.Encode(s, s.Leader); ok {
				return err
			}
			e.ui.Printf("healthy            %v\nfailure tolerance  %d\nleader             %s\n\n",
				s.Healthy, s.FailureTolerance, s.Leader)
			rows := [][]string{serverHeader}
			for _, server := range s.Servers {
				rows = append(rows, serverRow(server))
			}
			return e.ui.Table(rows)
		})
}
