package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

func partitionList(e *env) *cobra.Command {
	var page pageFlags
	var order, state string
	c := runIDCommand(e, "list JOB", "List a run's partitions", "Lists a run's partitions.",
		func(ctx context.Context, client *api.Client, run string) error {
			compare, ok := partitionOrders[order]
			if !ok {
				return exit.Usagef("unknown -sort %q: use index, duration, attempt or memory", order)
			}
			fetch := func(r api.Read) ([]sheaf.Partition, api.Meta, error) { return client.Partitions(ctx, run, r) }
			pages := pager[sheaf.Partition]{pageFlags: page, params: url.Values{}, fetch: fetch}
			if state != "" {
				if err := new(sheaf.PartitionState).UnmarshalText([]byte(state)); err != nil {
					return err
				}
				pages.params.Set("state", state)
			}
			table := e.ui.NewList("PARTITION", "STATE", "ATTEMPT", "EXIT", "NODE", "TOOK", "CPU", "MEMORY", "REASON")
			add := func(partitions []sheaf.Partition) error {
				for _, p := range partitions {
					row := partitionRow(p)
					if p.Row != nil {
						table.AddColumn(len(row), "ROW")
						row = append(row, sheaf.Shorten(p.Row.String(), output.MaxRowBytes))
					}
					if err := table.Add(p, strconv.Itoa(p.Index), row...); err != nil {
						return err
					}
				}
				return nil
			}
			if order == "index" { // the order of the API, so pages are printed as they arrive
				if err := pages.each(e.ui, add); err != nil {
					return err
				}
				return table.End("")
			}
			partitions, err := pages.all(e.ui)
			if err != nil {
				return err
			}
			slices.SortStableFunc(partitions, compare)
			return errors.Join(add(partitions), table.End(""))
		})
	page.bind(c)
	c.Flags().StringVar(&state, "state", "", "only partitions in this `STATE`")
	c.Flags().StringVar(&order, "sort", "index",
		"sort by this `KEY`: index, duration, attempt or memory; all but index show the largest first")
	return c
}

func partitionRow(p sheaf.Partition) []string {
	return []string{
		strconv.Itoa(p.Index), p.State.String(), fmt.Sprint(p.Attempt), formatExitCode(p.ExitCode), output.NodeID(p.Node),
		formatElapsed(p), formatCPUTime(p), formatPeakMemory(p.PeakMem), p.Reason,
	}
}

var partitionOrders = map[string]func(a, b sheaf.Partition) int{
	"index":    func(a, b sheaf.Partition) int { return cmp.Compare(a.Index, b.Index) },
	"duration": func(a, b sheaf.Partition) int { return cmp.Compare(partitionDuration(b), partitionDuration(a)) },
	"attempt":  func(a, b sheaf.Partition) int { return cmp.Compare(b.Attempt, a.Attempt) },
	"memory":   func(a, b sheaf.Partition) int { return cmp.Compare(b.PeakMem, a.PeakMem) },
}

func partitionDuration(p sheaf.Partition) time.Duration {
	if p.Started == nil || p.Ended == nil {
		return 0
	}
	return p.Ended.Sub(*p.Started)
}

// formatElapsed returns how long a partition ran, or "" if it has not ended.
func formatElapsed(p sheaf.Partition) string {
	if d := partitionDuration(p); d > 0 {
		return output.Duration(d)
	}
	return ""
}

// formatCPUTime returns the CPU time of a partition's last attempt, or "" if it is unknown.
func formatCPUTime(p sheaf.Partition) string {
	if p.CPUMs == 0 {
		return ""
	}
	return output.Duration(time.Duration(p.CPUMs) * time.Millisecond)
}

// formatPeakMemory returns a peak in bytes as text, or "" if it is unknown.
func formatPeakMemory(peak int64) string {
	if peak == 0 {
		return ""
	}
	return phrase.Bytes(peak)
}

func formatExitCode(code *int) string {
	if code == nil {
		return ""
	}
	return strconv.Itoa(*code)
}

func partitionStatus(e *env) *cobra.Command {
	c := partitionCommand(e, "status JOB/PARTITION", "Show a partition", "Shows a partition and, if any failed, its attempts.",
		func(ctx context.Context, client *api.Client, run string, index int) error {
			p, _, err := client.Partition(ctx, run, index, api.Read{})
			if err != nil {
				return err
			}
			err = e.ui.ResultTable(p, partitionFields(p), strconv.Itoa(p.Index))
			if err != nil || e.ui.Structured() || p.Failures+p.Losses == 0 {
				return err
			}
			attempts, err := client.Tries(ctx, run, index)
			if err != nil {
				return err
			}
			return printAttempts(e.ui, attempts, e.conn.RunArgs(sheaf.RunID(run)), index)
		})
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		if !strings.Contains(args[0], "/") {
			return exit.Usagef("%q has no partition: write it as JOB/17", args[0])
		}
		return nil
	}
	return c
}

// partitionFields returns the rows of `agent partition status`.
func partitionFields(p sheaf.Partition) [][]string {
	rows := [][]string{{"partition", strconv.Itoa(p.Index)}}
	for _, v := range p.Row {
		rows = append(rows, []string{v.Name, v.Value})
	}
	rows = appendField(rows, "state", p.State.String())
	rows = appendField(rows, "attempt", fmt.Sprint(p.Attempt))
	rows = appendField(rows, "failures", strconv.Itoa(p.Failures))
	rows = appendField(rows, "losses", strconv.Itoa(p.Losses))
	if p.Node != "" {
		rows = appendField(rows, "node", sheaf.NameOfNode(p.Node))
	}
	rows = appendField(rows, "exit code", formatExitCode(p.ExitCode))
	rows = appendField(rows, "reason", p.Reason)
	rows = appendField(rows, "took", formatElapsed(p))
	rows = appendField(rows, "cpu time", formatCPUTime(p))
	rows = appendField(rows, "peak memory", formatPeakMemory(p.PeakMem))
	if m := p.MadeBy; m != nil {
		rows = appendField(rows, "output of",
			fmt.Sprintf("partition %d of run %s, reused because its task and shard are the same", m.Partition, m.Run))
	}
	if p.Output != "" {
		rows = appendField(rows, "output", "sha256:"+p.Output)
	}
	return rows
}

// printAttempts prints how the attempts at a partition ended.
func printAttempts(ui *output.UI, attempts api.TriesReply, runArgs string, index int) error {
	ui.Println()
	rows := [][]string{{"TRY", "OUTCOME", "EXIT", "TOOK", "NODE", "LAST LINE OF STDERR"}}
	for _, a := range attempts.Tries {
		stderr := strings.TrimSpace(a.Stderr)
		elapsed := output.Duration(time.Duration(a.DurationMs) * time.Millisecond)
		rows = append(rows, []string{
			fmt.Sprint(a.Attempt), a.Outcome, formatExitCode(a.ExitCode), elapsed, a.NodeName,
			stderr[strings.LastIndexByte(stderr, '\n')+1:],
		})
	}
	if slices.ContainsFunc(attempts.Tries, func(a api.Try) bool { return a.KeptFiles > 0 }) {
		ui.Hintf("outputs of failed attempts: agent job results %s -failed -partition %d -o DIR", runArgs, index)
	}
	if attempts.Silent > 0 {
		ui.Hintf("%d nodes did not respond: their attempts are missing", attempts.Silent)
	}
	ui.Hintf("an attempt's output: agent job logs %s -partition %d -stderr -attempt N", runArgs, index)
	return ui.Table(rows)
}
