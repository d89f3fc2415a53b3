package command

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/sheaf-run/agent/api"
)

func (e *env) regionAccept() *cobra.Command {
	return &cobra.Command{
		Use: "accept REGION", Short: "Take work again of a region that was restored", Args: args(1, "one region"),
		Long: "After a region was restored from a snapshot, or rebuilt as another cluster, it may have forgotten runs whose outputs lie here.\n" +
			"So this region takes no work of it until you accept its state. Then it deletes the outputs of runs that the other one no longer knows.\n\n" +
			exitHelp,
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			if err := client.AcceptRegion(c.Context(), given[0]); err != nil {
				return err
			}
			e.hint("region %s is accepted: this region takes its work again within 10 seconds", given[0])
			return nil
		},
	}
}

func (e *env) regionRemove() *cobra.Command {
	yes := false
	c := &cobra.Command{
		Use: "remove REGION", Short: "Remove a region that is gone for good", Args: args(1, "one region"),
		Long: "Ends all claims of a region that cannot be reached, and makes the servers of this region forget it. Another cluster may then use its name.\n" +
			"Other regions keep their claims: remove it in each of them, with -region.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			has, err := client.RemoveRegion(c.Context(), given[0], true)
			if err != nil {
				return err
			}
			for _, line := range lossOf(given[0], has) {
				fmt.Fprintln(e.err, line)
			}
			if !yes {
				if err := e.confirm("remove region " + given[0] + " for good?"); err != nil {
					return err
				}
			}
			has, err = client.RemoveRegion(c.Context(), given[0], false)
			if err != nil {
				return err
			}
			if len(has.Remember) > 0 {
				e.warn(fmt.Sprintf("these servers did not answer and still know region %s: %s; repeat the command when they are back",
					given[0], strings.Join(has.Remember, ", ")))
			}
			if ok, err := e.shaped(has, given[0]); ok {
				return err
			}
			e.hint("region %s is removed", given[0])
			return nil
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return c
}

// lossOf lists the losses if a region is removed.
func lossOf(region string, c api.RegionClaims) []string {
	var lines []string
	if c.Runs > 0 {
		lines = append(lines, fmt.Sprintf("%s of this region have partitions in region %s", counted(c.Runs, "unfinished run"), region))
	}
	if c.Assigned > 0 {
		lines = append(lines, fmt.Sprintf("%s that it has will run elsewhere, or fail if only region %s can read their inputs",
			counted(c.Assigned, "partition"), region))
	}
	if c.Outputs > 0 {
		lines = append(lines, counted(c.Outputs, "output")+" of this region's runs will be lost")
	}
	if c.Shares > 0 {
		lines = append(lines, fmt.Sprintf("%s of region %s will be deleted here, with %s",
			counted(c.Shares, "run"), region, counted(c.ShareOutputs, "output")))
	}
	if lines == nil {
		lines = append(lines, fmt.Sprintf("region %s has no runs or outputs in common with this region", region))
	}
	return lines
}

// confirm asks a question on the terminal. Without one, -yes has to answer it.
func (e *env) confirm(question string) error {
	in, ok := e.in.(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return usage("%s nothing was changed\nto do it, add -yes", question)
	}
	fmt.Fprint(e.err, question+" [y/N] ")
	answer, err := bufio.NewReader(in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the answer: %w", err)
	}
	if answer = strings.ToLower(strings.TrimSpace(answer)); answer != "y" && answer != "yes" {
		return &outcome{code: ExitUsage, text: "nothing was changed"}
	}
	return nil
}
