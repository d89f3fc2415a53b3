package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
)

func regionList(e *env) *cobra.Command {
	return apiCommand(e, "list", "List the regions of the federation",
		"Lists the regions, their servers, and whether requests get through to them from the responding region.\n"+
			"To see the regions from another one, add -region.",
		func(ctx context.Context, client *api.Client, _ string) error {
			regions, err := client.RegionStatus(ctx)
			if err != nil {
				return err
			}
			rows := [][]string{{"NAME", "SERVERS", "LEADER", "REACHABLE", "ROUND TRIP", "VERSION"}}
			var names []string
			for _, r := range regions {
				names = append(names, r.Name)
				rows = append(rows, regionRow(r))
			}
			err = e.ui.ResultTable(regions, rows, names...)
			if err != nil || e.ui.Structured() {
				return err
			}
			for _, r := range regions {
				if r.Problem != "" {
					e.ui.Warnf("region %s: %s", r.Name, phrase.Escape(r.Problem))
				}
				e.ui.WarnEscaped(r.NotAccepted)
			}
			return nil
		})
}

func regionRow(r api.Region) []string {
	leader, reachable, roundTrip := "-", "yes", "-"
	var versions []string
	for _, s := range r.Servers {
		if s.Leader {
			leader = s.Name
		}
		if !slices.Contains(versions, s.Version) {
			versions = append(versions, s.Version)
		}
	}
	switch {
	case r.Here:
		reachable = "here"
	case r.Reachable:
		roundTrip = (time.Duration(r.RoundTripMs*1000) * time.Microsecond).Round(100 * time.Microsecond).String()
	case r.Heard == nil || len(r.Servers) == 0: // the connection may work only in the other direction
		reachable = "no"
	default:
		reachable = "no, for " + output.Duration(time.Since(*r.Heard))
	}
	if r.NotAccepted != "" {
		reachable += ", not accepted"
	}
	slices.Sort(versions)
	return []string{r.Name, fmt.Sprint(len(r.Servers)), leader, reachable, roundTrip, strings.Join(versions, ", ")}
}
