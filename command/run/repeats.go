package run

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// repeatsPerQuery keeps the URL of a query for partitions short.
	repeatsPerQuery = 500
	// maxTriesQueries bounds the queries for attempts, each of which goes to all nodes.
	maxTriesQueries = 100
	// repeatsTimeout bounds all those queries.
	repeatsTimeout = 10 * time.Second
	// repeatedFile in the state directory lists the items of a warning that cannot name them all.
	repeatedFile = "repeated"
)

// errItemTaken fails a task in place whose exit code means nothing.
var errItemTaken = errors.New("it ran again without its item, which an earlier attempt had moved to its {out}")

// repeats has the partitions of a run in place that may have started more than once. The value says that a node was lost.
type repeats map[int]bool

func (r repeats) add(e api.Ended) {
	if e.Attempt > 1 {
		r[e.Partition] = false
	}
}

// confirm returns them without those whose earlier attempts were only queued, as when a partition moves to an idle node. The rest of
// the attempts that the run has counted were on nodes that are gone. If there are such, or a query fails, all partitions stay.
func (r repeats) confirm(ctx context.Context, client *api.Client, run sheaf.RunStub) repeats {
	ctx, cancel := context.WithTimeout(ctx, repeatsTimeout)
	defer cancel()
	unexplained, confirmed := int64(0), repeats{}
	if t := run.Totals; t != nil { // older servers have none
		if unexplained = t.Attempts + t.Lost - int64(run.Partitions.Succeeded+run.Partitions.Failed); unexplained <= 0 {
			return confirmed
		}
	}
	var open []sheaf.Partition
	for chunk := range slices.Chunk(slices.Sorted(maps.Keys(r)), repeatsPerQuery) {
		var ranges sheaf.Ranges
		for _, partition := range chunk {
			ranges = ranges.Add(partition)
		}
		params := url.Values{"partitions": {ranges.String()}, "per_page": {strconv.Itoa(repeatsPerQuery)}}
		list, _, err := client.Partitions(ctx, string(run.ID), api.Read{Params: params})
		if err != nil {
			return r
		}
		for _, p := range list {
			earlier := p.Failures + p.Losses
			if p.State == sheaf.PartitionFailed {
				earlier--
			}
			if earlier > 0 {
				confirmed[p.Index], unexplained = p.Losses > 0, unexplained-int64(earlier)
			} else {
				open = append(open, p)
			}
		}
	}
	var doubtful []int
	for i, p := range open {
		if run.Totals != nil && unexplained <= 0 {
			break
		}
		if i >= maxTriesQueries {
			doubtful = append(doubtful, p.Index)
			continue
		}
		reply, err := client.Tries(ctx, string(run.ID), p.Index)
		if earlier := slices.DeleteFunc(reply.Tries, func(t api.Try) bool { return t.Attempt >= p.Attempt }); len(earlier) > 0 {
			confirmed[p.Index] = slices.ContainsFunc(earlier, func(t api.Try) bool { return t.Outcome == "lost" || t.Outcome == "stopped" })
			unexplained -= int64(len(earlier))
		} else if run.Totals != nil || err != nil || reply.Silent > 0 {
			doubtful = append(doubtful, p.Index)
		}
	}
	for i := 0; i < len(doubtful) && (run.Totals == nil || unexplained > 0); i++ {
		confirmed[doubtful[i]] = true
	}
	return confirmed
}

// changedItems returns the items of a partition that have changed since a time.
func (r *Runner) changedItems(partition int, since time.Time) (changed []string) {
	if r.plan == nil || r.list.Kind == items.Pieces {
		return nil
	}
	for member := range r.plan.Members(partition) {
		changed = append(changed, journal.ChangedSince(r.list.Values(member), r.list.Kind == items.Files, since)...)
	}
	return changed
}

// warnRepeats reports the tasks in place that ran again. changed returns the items of a partition that have changed during the run.
// It returns its messages.
func (r *Runner) warnRepeats(repeated repeats, changed func(partition int) []string) (messages []string) {
	var paths, names []string
	lost := 0
	for partition, wasLost := range repeated {
		if paths = append(paths, changed(partition)...); wasLost {
			lost++
		}
	}
	if lost > 0 {
		messages = append(messages, output.Count(lost, "task")+
			" ran again in place after a node was lost or stopped; what earlier attempts wrote outside {out} remains")
		r.UI.Notef("%s", messages[0])
	}
	slices.Sort(paths)
	if paths = slices.Compact(paths); len(paths) == 0 {
		return messages
	}
	for _, path := range paths[:min(len(paths), maxNamedItems)] {
		names = append(names, strconv.Quote(path))
	}
	if more := len(paths) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %s more", output.Comma(more)))
	}
	warning := fmt.Sprintf("%s may have been modified twice, because tasks ran again in place: %s\n"+
		"check them; to make a task safe to repeat, leave its item unchanged and write to {out}",
		output.Count(len(paths), "item"), strings.Join(names, ", "))
	r.UI.Warn(warning)
	if len(paths) > maxNamedItems && r.state != nil {
		if file := filepath.Join(r.state.Path, repeatedFile); os.WriteFile(file, []byte(strings.Join(paths, "\x00")+"\x00"), 0o600) == nil {
			r.UI.Notef("to list them: xargs -0 ls -d <%s", output.ShellQuote(file))
		}
	}
	return append(messages, warning)
}
