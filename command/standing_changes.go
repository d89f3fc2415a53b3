package command

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// maxCompared bounds the table in which two jobspecs are compared: some 2,000 changed lines in each.
const maxCompared = 4 << 20

// planStarts prints when a standing job would start, and how submitting it would change the stored job.
func (e *env) planStarts(job *sheaf.Job, changes []string) {
	if t := job.Trigger; t != nil && t.When != "" {
		fmt.Fprintf(e.out, "  it starts %s\n", startsOn(sheaf.Standing{OnChange: t.OnChange, When: t.When}))
	} else if t != nil {
		fmt.Fprintf(e.out, "  it starts when the data of %s change\n", strings.Join(t.OnChange, ", "))
	}
	if job.Periodic != nil {
		fmt.Fprintf(e.out, "  it starts %s, and so on\n", strings.Join(nextStarts(job.Periodic, time.Now(), 3), ", "))
	}
	for i, line := range changes {
		if i == 0 {
			fmt.Fprintln(e.out, "  submitting it changes the job that the cluster keeps:")
		}
		fmt.Fprintln(e.out, "    "+printable(line))
	}
}

// standingChanges returns how a job would change the standing job with its name: lines that begin with - or +. It returns
// none if they are the same, or if the cluster does not keep such a job.
func standingChanges(ctx context.Context, client *api.Client, job *sheaf.Job) ([]string, error) {
	kept, err := client.Standing(ctx, job.Namespace, job.Name)
	if sheaf.ClassOf(err) == sheaf.NotFound || err == nil && kept.Job == nil { // an agent of an earlier version does not tell
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	lines := func(j *sheaf.Job) []string { return strings.Split(strings.TrimSpace(string(jobspec.Write(j))), "\n") }
	return changedLines(lines(kept.Job), lines(job)), nil
}

// changedLines returns the lines that only a has, after a -, and those that only b has, after a +, in their order.
func changedLines(a, b []string) (changes []string) {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	// common[i][j] is the number of lines that a[i:] and b[j:] share in order.
	common := make([][]int32, len(a)+1)
	if (len(a)+1)*(len(b)+1) <= maxCompared {
		for i := range common {
			common[i] = make([]int32, len(b)+1)
		}
		for i := len(a) - 1; i >= 0; i-- {
			for j := len(b) - 1; j >= 0; j-- {
				if common[i][j] = max(common[i+1][j], common[i][j+1]); a[i] == b[j] {
					common[i][j] = common[i+1][j+1] + 1
				}
			}
		}
	} else {
		common = nil // too many: all of a goes, and all of b comes
	}
	i, j := 0, 0
	for i < len(a) || j < len(b) {
		switch {
		case common != nil && i < len(a) && j < len(b) && a[i] == b[j]:
			i, j = i+1, j+1
		case i < len(a) && (common == nil || j == len(b) || common[i+1][j] >= common[i][j+1]):
			changes = append(changes, "- "+strings.TrimSpace(a[i]))
			i++
		default:
			changes = append(changes, "+ "+strings.TrimSpace(b[j]))
			j++
		}
	}
	return changes
}
