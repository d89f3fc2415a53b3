package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

func showMonitor(e *env) *cobra.Command {
	var opts api.MonitorOptions
	var node string
	c := apiCommand(e, "monitor", "Follow an agent's log",
		"Follows the log of the connected agent, or of another one, until interrupted.\n"+
			"The level is independent of the agent's own: -level debug also shows records that the agent does not write to its log.",
		func(ctx context.Context, client *api.Client, _ string) error {
			if node != "" {
				if opts.Agent != "" {
					return exit.Usagef("set -node or -server, not both")
				}
				n, _, err := client.Node(ctx, node, api.Read{})
				if err != nil {
					return err
				}
				opts.Agent = string(n.ID)
			}
			for line, err := range client.Monitor(ctx, opts) {
				if ctx.Err() != nil {
					break
				}
				if err == nil {
					err = printLogRecord(e.ui, line)
				}
				if err != nil {
					return err
				}
			}
			if ctx.Err() != nil {
				return nil
			}
			return sheaf.Unavailable.New("the agent ended the stream").
				WithHint("it may have stopped: `agent server members` lists the running agents")
		})
	c.Example = "  agent monitor -level debug\n  agent monitor -node worker-3"
	c.Flags().StringVar(&opts.Level, "level", "info", "show records of this `LEVEL` and above: debug, info, warn or error")
	c.Flags().StringVar(&node, "node", "", "follow the client with this `NAME`, ID or unique ID prefix")
	c.Flags().StringVar(&opts.Agent, "server", "", "follow the server with this `NAME`")
	return c
}

// printLogRecord prints a log record and ignores heartbeats.
func printLogRecord(ui *output.UI, record api.LogLine) error {
	if record.Dropped > 0 {
		ui.Hintf("dropped %s: the connection was too slow", phrase.Count(record.Dropped, "record"))
	}
	if record.Message == "" && record.Level == "" {
		return nil
	}
	if ok, err := ui.EncodeLine(record); ok {
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s %-5s %s", record.Time, record.Level, phrase.Escape(record.Message))
	for _, k := range slices.Sorted(maps.Keys(record.Attrs)) {
		v := record.Attrs[k]
		if strings.ContainsAny(v, " \t\n\"") || v == "" {
			v = strconv.Quote(v)
		}
		fmt.Fprintf(&b, " %s=%s", k, phrase.Escape(v))
	}
	_, err := fmt.Fprintln(ui.Stdout, b.String())
	return err
}
