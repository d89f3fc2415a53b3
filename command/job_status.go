package command

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) jobStatus() *cobra.Command {
	var watch bool
	c := &cobra.Command{
		Use: "status [JOB]", Short: "Show a run's progress",
		Long: "Shows a run's progress. JOB is an ID, a unique prefix of one, a job's name (its latest run), or last (default): the run that you submitted last.\n\n" +
			exitHelp,
		Args: atMostOne("one run"),
		RunE: func(c *cobra.Command, args []string) error {
			ref := "last"
			if len(args) == 1 {
				ref = args[0]
			}
			run, err := e.runRef(ref)
			if err != nil {
				return err
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			s, _, err := client.Summary(c.Context(), run, api.Read{})
			if err != nil {
				return err
			}
			var outcome error
			if watch {
				if !s.Status.Terminal() {
					if s, err = e.watch(c.Context(), client, string(s.ID)); err != nil {
						return interrupted(c.Context(), err)
					}
				}
				outcome = exitOf(s.RunStub)
			}
			findGaps(c.Context(), client, &s)
			if ok, err := e.shaped(s, string(s.ID)); ok {
				return errors.Join(err, outcome)
			}
			if s.Status.Terminal() {
				e.conclude(e.out, s)
				e.parameters(s)
				return outcome
			}
			fmt.Fprintf(e.out, "%s  %s\n", s.ID, progressLine(s))
			fmt.Fprintf(e.out, "submitted %s ago, priority %d, %s\n",
				roundDuration(time.Since(s.Submitted)), s.Priority, countsText(s.Partitions))
			e.parameters(s)
			for _, line := range regionLines(s, len(s.Regions), time.Now()) {
				fmt.Fprintln(e.out, line)
			}
			for _, p := range s.Slowest {
				if p.Started != nil {
					fmt.Fprintf(e.out, "slow: %s/%d running for %s on %s\n",
						s.ID, p.Index, roundDuration(time.Since(*p.Started)), sheaf.NameOfNode(p.Node))
				}
			}
			if r := s.Reduce; r != nil {
				fmt.Fprintf(e.out, "reduce: %s, attempt %d", r.State, r.Attempt)
				if r.Node != "" {
					fmt.Fprintf(e.out, " on %s", sheaf.NameOfNode(r.Node))
				}
				fmt.Fprintln(e.out)
			}
			if s.Backups > 0 {
				fmt.Fprintf(e.out, "%d slow partitions have a second attempt\n", s.Backups)
			}
			for _, w := range s.Waiting {
				fmt.Fprintln(e.out, "waiting:", printable(w))
			}
			if s.Conflict != nil {
				fmt.Fprintln(e.out, "conflict:", printable(s.Conflict.Message))
				fmt.Fprintln(e.out,
					e.next(fmt.Sprintf("the run will fail when its outputs are merged; `agent job stop %s` ends it now", e.named(s.ID))))
			}
			if s.Unreached > 0 && s.Status == sheaf.RunRunning { // while it merges, it says that it waits for them
				fmt.Fprintf(e.out, "%s on nodes that are down: the run waits for them before it merges, or makes them again\n",
					counted(s.Unreached, "output"))
			}
			e.gaps(e.out, s)
			e.failures(e.out, s)
			for _, w := range s.Warnings {
				fmt.Fprintln(e.out, "warning:", printable(w))
			}
			return nil
		},
	}
	c.Flags().BoolVar(&watch, "watch", false, "follow the run until it ends, and exit with its outcome")
	return c
}

// lostOutputs prints how many outputs of a finished run cannot be read, and the remedy.
func (e *env) lostOutputs(w io.Writer, s sheaf.RunSummary) {
	if s.Unreached == 0 {
		return
	}
	fmt.Fprintf(w, "warning: the result is incomplete: %s lost or on nodes that are down\n", counted(s.Unreached, "output"))
	fmt.Fprintf(w, "  start those nodes, or make the outputs again: agent job retry -lost %s\n", e.named(s.ID))
}

// readsResults reports whether a job reads the result of another run.
func readsResults(job *sheaf.Job) bool {
	return slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool {
		_, _, ok := sheaf.CutResult(in.Source)
		return ok
	})
}
