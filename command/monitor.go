package command

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) monitorCommand() *cobra.Command {
	var o api.MonitorOptions
	var node, server string
	c := &cobra.Command{
		Use: "monitor", Short: "Follow an agent's log", Args: args(0, "no arguments"),
		Long: "Follows the log of the connected agent, or of another one, until interrupted.\n" +
			"The level is independent of the agent's own: -level debug also shows records that the agent does not write to its log.\n\n" +
			exitHelp,
		Example: "  agent monitor -level debug\n  agent monitor -node worker-3",
		RunE: func(c *cobra.Command, _ []string) error {
			if node != "" && server != "" {
				return usage("set -node or -server, not both")
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			o.Agent = server
			if node != "" {
				n, _, err := client.Node(c.Context(), node, api.Read{})
				if err != nil {
					return err
				}
				o.Agent = string(n.ID)
			}
			for line, err := range client.Monitor(c.Context(), o) {
				if c.Context().Err() != nil {
					return nil
				}
				if err != nil {
					return err
				}
				if err := e.logLine(line); err != nil {
					return err
				}
			}
			if c.Context().Err() != nil {
				return nil
			}
			return sheaf.Unavailable.New("the agent ended the stream").
				WithHint("it may have stopped: `agent server members` lists the running agents")
		},
	}
	c.Flags().StringVar(&o.Level, "level", "info", "show records of this `LEVEL` and above: debug, info, warn or error")
	c.Flags().StringVar(&node, "node", "", "follow the client with this `NAME`, ID or unique ID prefix")
	c.Flags().StringVar(&server, "server", "", "follow the server with this `NAME`")
	return c
}

// logLine prints a log record and ignores heartbeats.
func (e *env) logLine(x api.LogLine) error {
	if x.Dropped > 0 {
		e.hint("%s are missing: the connection was too slow", counted(int(x.Dropped), "record"))
	}
	if x.Message == "" && x.Level == "" {
		return nil
	}
	if e.json {
		return json.NewEncoder(e.out).Encode(x)
	}
	if ok, err := e.shaped(x); ok {
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s %-5s %s", x.Time, x.Level, printable(x.Message))
	for _, k := range slices.Sorted(maps.Keys(x.Attrs)) {
		v := x.Attrs[k]
		if strings.ContainsAny(v, " \t\n\"") || v == "" {
			v = strconv.Quote(v)
		}
		fmt.Fprintf(&b, " %s=%s", k, printable(v))
	}
	_, err := fmt.Fprintln(e.out, b.String())
	return err
}
