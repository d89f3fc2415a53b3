package plan

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// maxDiffCells limits the table in which two jobspecs are compared: some 2,000 changed lines in each.
const maxDiffCells = 4 << 20

// printSchedule prints when a standing job would start, and how submitting it would change the stored job.
func (p *Planner) printSchedule(job *sheaf.Job, changes []string) {
	if t := job.Trigger; t != nil && t.When != "" {
		p.UI.Printf("  it starts %s\n", output.Trigger(sheaf.Standing{OnChange: t.OnChange, When: t.When}))
	} else if t != nil {
		p.UI.Printf("  it starts when the data of %s change\n", strings.Join(t.OnChange, ", "))
	}
	if job.OnRequest {
		p.UI.Println("  it starts on request")
	}
	if job.Periodic != nil {
		p.UI.Printf("  it starts %s, and so on\n", strings.Join(nextStarts(job.Periodic, time.Now(), 3), ", "))
	}
	for i, line := range changes {
		if i == 0 {
			p.UI.Println("  submitting it changes the job that the cluster keeps:")
		}
		p.UI.Println("    " + phrase.Escape(line))
	}
}

// standingChanges returns how a job would change the standing job with its name: lines that begin with - or +. It returns
// none if they are the same, or if the cluster does not keep such a job.
func standingChanges(ctx context.Context, client *api.Client, job *sheaf.Job) ([]string, error) {
	stored, err := client.Standing(ctx, job.Namespace, job.Name)
	if sheaf.ClassOf(err) == sheaf.NotFound {
		return nil, nil
	}
	if err != nil || stored.Job == nil {
		return nil, err
	}
	lines := func(j *sheaf.Job) []string { return strings.Split(strings.TrimSpace(string(jobspec.Write(j))), "\n") }
	return diffLines(lines(stored.Job), lines(job)), nil
}

// diffLines returns the lines that only a has, after a -, and those that only b has, after a +, in their order.
func diffLines(a, b []string) (changes []string) {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	i, j := 0, 0
	if (len(a)+1)*(len(b)+1) <= maxDiffCells { // otherwise all lines count as changed
		common := commonLengths(a, b)
		for i < len(a) && j < len(b) {
			switch {
			case a[i] == b[j]:
				i, j = i+1, j+1
			case common[i+1][j] >= common[i][j+1]:
				changes = append(changes, "- "+strings.TrimSpace(a[i]))
				i++
			default:
				changes = append(changes, "+ "+strings.TrimSpace(b[j]))
				j++
			}
		}
	}
	for _, line := range a[i:] {
		changes = append(changes, "- "+strings.TrimSpace(line))
	}
	for _, line := range b[j:] {
		changes = append(changes, "+ "+strings.TrimSpace(line))
	}
	return changes
}

// commonLengths returns a table whose cell [i][j] is the length of the longest common subsequence of a[i:] and b[j:].
func commonLengths(a, b []string) [][]int32 {
	common := make([][]int32, len(a)+1)
	for i := range common {
		common[i] = make([]int32, len(b)+1)
	}
	for i := range slices.Backward(a) {
		for j := range slices.Backward(b) {
			if a[i] == b[j] {
				common[i][j] = common[i+1][j+1] + 1
			} else {
				common[i][j] = max(common[i+1][j], common[i][j+1])
			}
		}
	}
	return common
}

// nextStarts returns the next n starts of a schedule after now.
func nextStarts(p *sheaf.Periodic, now time.Time, n int) (list []string) {
	s, err := cron.Parse(p.Cron, p.TimeZone)
	if err != nil {
		return nil // the jobspec was checked
	}
	for range n {
		now = s.Next(now)
		if now.IsZero() {
			break
		}
		list = append(list, now.Local().Format(output.StartFormat))
	}
	return list
}
