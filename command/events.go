package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// reconnectDelay is the delay before a broken stream is reopened.
const reconnectDelay = time.Second

func showEvents(e *env) *cobra.Command {
	var opts api.EventOptions
	var topics []string
	var since int64
	c := apiCommand(e, "events", "Follow the cluster's events",
		"Prints the cluster's events, one per line, until interrupted.\n"+
			"With -json, each line is an event as JSON, whose fields can be used in a filter.\n"+
			"Topics: "+topicNames()+".",
		func(ctx context.Context, client *api.Client, _ string) error {
			for _, t := range topics {
				if !slices.Contains(sheaf.Topics, sheaf.Topic(t)) {
					return exit.Usagef("-topic %q is unknown: use %s", t, topicNames())
				}
				opts.Topics = append(opts.Topics, sheaf.Topic(t))
			}
			if since >= 0 {
				opts.After = new(uint64(since))
			}
			return followEvents(ctx, e.ui, client, opts)
		})
	c.Example = "  agent events -topic run,node\n  agent events -filter 'status == \"failed\"' -since 0"
	f := c.Flags()
	f.StringSliceVar(&topics, "topic", nil, "only these `TOPICS`, separated by commas")
	f.StringVar(&opts.Filter, "filter", "", "only events that match this `EXPRESSION` over their fields")
	f.Int64Var(&since, "since", -1, "start after this `INDEX`; 0 includes all retained events; default: only new events")
	f.StringVar(&opts.Namespace, "namespace", "", "only events in this `NAMESPACE`, and those without a namespace")
	return c
}

func topicNames() string {
	var names []string
	for _, t := range sheaf.Topics {
		names = append(names, string(t))
	}
	return strings.Join(names, ", ")
}

// followEvents prints events until ctx is done. After a connection was established, it reconnects broken ones and resumes
// after the last index, so that no event is missed.
func followEvents(ctx context.Context, ui *output.UI, client *api.Client, opts api.EventOptions) error {
	connected := false
	for {
		var streamErr error
		for line, err := range client.Events(ctx, opts) {
			if err != nil {
				streamErr = err
				break
			}
			connected = true
			opts.After = &line.Index
			if line.Gap != nil {
				ui.Hintf("the events of entries %d to %d are missing: the server no longer has them", line.Gap.After+1, line.Gap.Until)
			}
			for _, event := range line.Events {
				if err := printEvent(ui, event); err != nil {
					return err
				}
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		// An error of another type comes from the connection, not from the agent.
		apiErr, fromAgent := errors.AsType[*sheaf.Error](streamErr)
		isRejected := fromAgent && apiErr.Class != sheaf.Unavailable
		if !connected || isRejected {
			return streamErr
		}
		ui.Hintf("the connection broke; resuming after entry %d", *opts.After)
		if wait.Sleep(ctx, reconnectDelay) != nil {
			return nil // Ctrl-C is the normal way to stop
		}
	}
}

func printEvent(ui *output.UI, event sheaf.Event) error {
	if ok, err := ui.EncodeLine(event, event.Key); ok {
		return err
	}
	line := fmt.Sprintf("%s  %d  %s  %s", event.Time.Local().Format(time.TimeOnly), event.Index, event.Type, phrase.Escape(event.Key))
	switch {
	case event.Was != "" && event.Was != event.Status:
		line += fmt.Sprintf("  %s -> %s", event.Was, event.Status)
	case event.Topic == sheaf.TopicNode || event.Topic == sheaf.TopicServer:
		line += "  " + event.Status
	}
	if event.Count > 0 {
		line += "  " + phrase.Count(event.Count, "partition")
		if len(event.Partitions) > 0 {
			line += ": " + event.Partitions.String()
		}
		if event.More {
			line += ", …"
		}
	}
	if event.Node != "" && string(event.Node) != event.Key {
		line += "  on " + output.NodeID(event.Node)
	}
	if event.Reason != "" {
		line += "  " + phrase.Escape(event.Reason)
	}
	if event.By != "" {
		line += "  by " + phrase.Escape(event.By)
	}
	_, err := fmt.Fprintln(ui.Stdout, line)
	return err
}
