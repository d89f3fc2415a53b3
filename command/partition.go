package command

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) partitionList() *cobra.Command {
	var p pageFlags
	var order, state string
	c := &cobra.Command{
		Use: "list JOB", Short: "List a run's partitions", Long: "Lists a run's partitions.\n\n" + exitHelp, Args: args(1, "one run"),
		RunE: e.withRun(func(ctx context.Context, client *api.Client, run string) error {
			compare, ok := partitionOrders[order]
			if !ok {
				return usage("unknown -sort %q: use index, duration, attempt or memory", order)
			}
			more := url.Values{}
			if state != "" {
				var known sheaf.PartitionState
				if err := known.UnmarshalText([]byte(state)); err != nil {
					return err
				}
				more.Set("state", state)
			}
			table := e.listing("PARTITION", "STATE", "ATTEMPT", "EXIT", "NODE", "TOOK", "REASON")
			add := func(page []sheaf.Partition) error {
				for _, x := range page {
					row := partitionRow(x)
					if x.Row != nil {
						table.column(len(row), "ROW")
						row = append(row, shorten(x.Row.String(), maxShownRow))
					}
					if err := table.add(x, strconv.Itoa(x.Index), row...); err != nil {
						return err
					}
				}
				return nil
			}
			source := func(r api.Read) ([]sheaf.Partition, api.Meta, error) { return client.Partitions(ctx, run, r) }
			if order == "index" { // as they arrive
				if err := eachPage(e, p, more, source, add); err != nil {
					return err
				}
			} else {
				list, err := pages(e, p, more, source)
				if err != nil {
					return err
				}
				slices.SortStableFunc(list, compare)
				if err := add(list); err != nil {
					return err
				}
			}
			return table.end("")
		}),
	}
	p.bind(c)
	c.Flags().StringVar(&state, "state", "", "only partitions in this `STATE`")
	c.Flags().StringVar(&order, "sort", "index",
		"sort by this `KEY`: index, duration, attempt or memory; all but index show the largest first")
	return c
}

// maxShownRow limits how much of a row or combination a list shows, in bytes.
const maxShownRow = 120

func partitionRow(x sheaf.Partition) []string {
	exit, took := "", ""
	if x.ExitCode != nil {
		exit = strconv.Itoa(*x.ExitCode)
	}
	if d := partitionTook(x); d > 0 {
		took = roundDuration(d).String()
	}
	return []string{strconv.Itoa(x.Index), x.State.String(), fmt.Sprint(x.Attempt), exit, shortNode(x.Node), took, x.Reason}
}

var partitionOrders = map[string]func(a, b sheaf.Partition) int{
	"index":    func(a, b sheaf.Partition) int { return cmp.Compare(a.Index, b.Index) },
	"duration": func(a, b sheaf.Partition) int { return cmp.Compare(partitionTook(b), partitionTook(a)) },
	"attempt":  func(a, b sheaf.Partition) int { return cmp.Compare(b.Attempt, a.Attempt) },
	"memory":   func(a, b sheaf.Partition) int { return cmp.Compare(b.PeakMem, a.PeakMem) },
}

func partitionTook(p sheaf.Partition) time.Duration {
	if p.Started == nil || p.Ended == nil {
		return 0
	}
	return p.Ended.Sub(*p.Started)
}

func (e *env) partitionStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status JOB/PARTITION", Short: "Show a partition", Long: "Shows a partition and, if any failed, its attempts.\n\n" + exitHelp,
		Args: args(1, "one partition"),
		RunE: func(c *cobra.Command, given []string) error {
			run, n, err := e.partitionRef(given[0], true)
			if err != nil {
				return err
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			p, _, err := client.Partition(c.Context(), run, n, api.Read{})
			if err != nil {
				return err
			}
			if ok, err := e.shaped(p, strconv.Itoa(p.Index)); ok {
				return err
			}
			rows := [][]string{{"partition", strconv.Itoa(p.Index)}}
			for _, v := range p.Row {
				rows = append(rows, []string{v.Name, v.Value})
			}
			rows = append(rows, [][]string{{"state", p.State.String()}, {"attempt", fmt.Sprint(p.Attempt)},
				{"failures", strconv.Itoa(p.Failures)}, {"losses", strconv.Itoa(p.Losses)}}...)
			if p.Node != "" {
				rows = append(rows, []string{"node", sheaf.NameOfNode(p.Node)})
			}
			if p.ExitCode != nil {
				rows = append(rows, []string{"exit code", strconv.Itoa(*p.ExitCode)})
			}
			if p.Reason != "" {
				rows = append(rows, []string{"reason", p.Reason})
			}
			if d := partitionTook(p); d > 0 {
				rows = append(rows, []string{"took", roundDuration(d).String()})
			}
			if m := p.MadeBy; m != nil {
				rows = append(rows, []string{"output of",
					fmt.Sprintf("partition %d of run %s, reused because its task and shard are the same", m.Partition, m.Run)})
			}
			if p.Output != "" {
				rows = append(rows, []string{"output", "sha256:" + p.Output})
			}
			if err := e.table(rows); err != nil || p.Failures+p.Losses == 0 {
				return err
			}
			return e.tries(c.Context(), client, run, n)
		},
	}
}

// tries prints how the attempts at a partition ended. The partition exists.
func (e *env) tries(ctx context.Context, client *api.Client, run string, n int) error {
	got, err := client.Tries(ctx, run, n)
	if sheaf.ClassOf(err) == sheaf.NotFound { // agents of earlier versions do not list attempts
		return nil
	}
	if err != nil {
		return err
	}
	fmt.Fprintln(e.out)
	rows := [][]string{{"TRY", "OUTCOME", "EXIT", "TOOK", "NODE", "LAST LINE OF STDERR"}}
	for _, t := range got.Tries {
		code := ""
		if t.ExitCode != nil {
			code = strconv.Itoa(*t.ExitCode)
		}
		lines := strings.TrimSpace(t.Stderr)
		last := lines[strings.LastIndexByte(lines, '\n')+1:]
		rows = append(rows, []string{fmt.Sprint(t.Attempt), t.Outcome, code,
			roundDuration(time.Duration(t.DurationMs) * time.Millisecond).String(), t.NodeName, last})
	}
	if slices.ContainsFunc(got.Tries, func(t api.Try) bool { return t.KeptFiles > 0 }) {
		e.hint("outputs of failed attempts: agent job results %s -failed -partition %d -o DIR", e.named(sheaf.RunID(run)), n)
	}
	if got.Silent > 0 {
		e.hint("%d nodes did not answer: their attempts are missing", got.Silent)
	}
	e.hint("an attempt's output: agent job logs %s -partition %d -stderr -attempt N", e.named(sheaf.RunID(run)), n)
	return e.table(rows)
}
