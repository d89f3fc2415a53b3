package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/phrase"
)

func regionAccept(e *env) *cobra.Command {
	return apiCommand(e, "accept REGION", "Accept work again from a region that was restored",
		"After a region was restored from a snapshot, or rebuilt as another cluster, it may have forgotten runs whose outputs are "+
			"stored here.\n"+
			"This region rejects work from REGION until you run this command. It then deletes its stored outputs of runs that "+
			"REGION no longer knows.",
		func(ctx context.Context, client *api.Client, region string) error {
			if err := client.AcceptRegion(ctx, region); err != nil {
				return err
			}
			e.ui.Hintf("region %s is accepted: this region takes its work again within 10 seconds", region)
			return nil
		})
}

func regionRemove(e *env) *cobra.Command {
	var yes, force bool
	c := apiCommand(e, "remove REGION", "Remove a region that is permanently gone",
		"Releases all claims of a region that cannot be reached, and makes the servers of this region forget it. Another cluster "+
			"may then use its name.\n"+
			"Other regions keep their claims: remove it in each of them, with -region.",
		func(ctx context.Context, client *api.Client, region string) error {
			claims, err := client.RemoveRegionWith(ctx, api.RegionRemoval{Region: region, Force: force, DryRun: true})
			if err != nil {
				return err
			}
			for _, line := range describeLosses(region, claims) {
				fmt.Fprintln(e.ui.Stderr, line)
			}
			if !yes {
				if err := e.ui.Confirm("remove region " + region + " permanently?"); err != nil {
					return err
				}
			}
			claims, err = client.RemoveRegionWith(ctx, api.RegionRemoval{Region: region, Force: force})
			if err != nil {
				return err
			}
			if len(claims.Remember) > 0 {
				e.ui.Warnf("these servers did not respond and still know region %s: %s; repeat the command when they are back",
					region, strings.Join(claims.Remember, ", "))
			}
			if ok, err := e.ui.Encode(claims, region); ok {
				return err
			}
			e.ui.Hintf("region %s is removed", region)
			if claims.Hint != "" {
				e.ui.Hintf("%s", claims.Hint)
			}
			return nil
		})
	c.Flags().BoolVar(&force, "force", false, "cut off a region that is still running, in a federation of agent cluster init")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

// describeLosses lists the losses if a region is removed.
func describeLosses(region string, c api.RegionClaims) []string {
	var lines []string
	if c.Runs > 0 {
		runs := phrase.Count(c.Runs, "unfinished run")
		lines = append(lines, fmt.Sprintf("region %s holds partitions of %s of this region", region, runs))
	}
	if c.Assigned > 0 {
		lines = append(lines, fmt.Sprintf("%s assigned to region %s will run elsewhere, or fail if only that region can read the inputs",
			phrase.Count(c.Assigned, "partition"), region))
	}
	if c.Outputs > 0 {
		lines = append(lines, phrase.Count(c.Outputs, "output")+" of this region's runs will be lost")
	}
	if c.Shares > 0 {
		lines = append(lines, fmt.Sprintf("%s of region %s will be deleted here, with %s",
			phrase.Count(c.Shares, "run"), region, phrase.Count(c.ShareOutputs, "output")))
	}
	if lines == nil {
		lines = append(lines, fmt.Sprintf("region %s has no runs or outputs in common with this region", region))
	}
	return lines
}
