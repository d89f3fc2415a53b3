package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) regionList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the regions of the federation", Args: args(0, "no arguments"),
		Long: "Lists the regions, their servers, and whether requests get through to them from the region that answers.\n" +
			"To see the regions from another one, add -region.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			regions, err := client.RegionStatus(c.Context())
			if e, ok := errors.AsType[*sheaf.Error](err); ok && e.Class == sheaf.NotFound && e.Field != "region" {
				return sheaf.Unsupported.New("the servers are of an earlier version, which knows no other regions").WithHint("upgrade them")
			}
			if err != nil {
				return err
			}
			rows := [][]string{{"NAME", "SERVERS", "LEADER", "REACHABLE", "ROUND TRIP", "VERSION"}}
			var names []string
			for _, x := range regions {
				names = append(names, x.Name)
				rows = append(rows, regionRow(x))
			}
			if ok, err := e.shaped(regions, names...); ok {
				return err
			}
			if err := e.table(rows); err != nil {
				return err
			}
			for _, x := range regions {
				if x.Problem != "" {
					e.warn(fmt.Sprintf("region %s: %s", x.Name, printable(x.Problem)))
				}
				if x.NotAccepted != "" {
					e.warn(printable(x.NotAccepted))
				}
			}
			return nil
		},
	}
}

func regionRow(x api.Region) []string {
	leader, reachable, trip := "-", "yes", "-"
	var versions []string
	for _, s := range x.Servers {
		if s.Leader {
			leader = s.Name
		}
		if !slices.Contains(versions, s.Version) {
			versions = append(versions, s.Version)
		}
	}
	switch {
	case x.Here:
		reachable = "here"
	case x.Reachable:
		trip = (time.Duration(x.RoundTripMs*1000) * time.Microsecond).Round(100 * time.Microsecond).String()
	case x.Heard == nil || len(x.Servers) == 0: // it may call this region, and not the other way round
		reachable = "no"
	default:
		reachable = "no, for " + roundDuration(time.Since(*x.Heard)).Round(time.Second).String()
	}
	if x.NotAccepted != "" {
		reachable += ", not accepted"
	}
	slices.Sort(versions)
	return []string{x.Name, fmt.Sprint(len(x.Servers)), leader, reachable, trip, strings.Join(versions, ", ")}
}
