package report

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// maxCauses limits the groups that are told apart by their message, so that a summary fits on a screen. Further failures are
	// grouped by how their task ended.
	maxCauses = 5
	// maxNamedItems limits the items that a group names.
	maxNamedItems = 10
	// maxNamedHosts limits the hosts that a group names.
	maxNamedHosts = 5
	// maxCommandBytes limits a command that is printed to be pasted. A longer one would hide the summary.
	maxCommandBytes = 4 << 10
)

var digits = lazy.Regexp(`[0-9]+`)

// failure is a failed task.
type failure struct {
	partition int
	label     string // names its items
	cause     string // how it ended: "exit code 1"
	message   string // the line of its stderr that explains it
	hint      string
	host      string // "" unless the run has several
}

// describe returns how the task has ended, with its message.
func (f failure) describe() string {
	if f.message == "" {
		return f.cause
	}
	return f.cause + ": " + workload.Shorten(strings.TrimSpace(f.message))
}

// key is equal for failures that differ only in their item and in numbers, such as offsets.
func (f failure) key() string {
	ending, step := shellscript.CutStep(f.cause)
	message := step + "\n" + f.message
	if len(f.label) > 1 { // a single character is part of any message
		message = strings.ReplaceAll(message, f.label, "")
		message = strings.ReplaceAll(message, f.label[strings.LastIndexByte(f.label, '/')+1:], "")
	}
	return ending + "\n" + digits.ReplaceAllString(message, "")
}

// failureGroup has the failures with one cause.
type failureGroup struct {
	key    string
	first  failure
	labels []string
	hosts  []string // one more than are named means that there are others
	count  int
}

// failures groups the failures of a run in bounded memory.
type failures struct {
	groups []*failureGroup
}

func (s *failures) add(f failure) {
	find := func(key string) int {
		return slices.IndexFunc(s.groups, func(g *failureGroup) bool { return g.key == key })
	}
	key := f.key()
	if find(key) < 0 && len(s.groups) >= maxCauses {
		f.cause, _ = shellscript.CutStep(f.cause)
		key, f.message = f.cause, ""
	}
	i := find(key)
	if i < 0 {
		i = len(s.groups)
		s.groups = append(s.groups, &failureGroup{key: key, first: f})
	}
	g := s.groups[i]
	if len(g.labels) < maxNamedItems {
		g.labels = append(g.labels, phrase.Escape(workload.Shorten(f.label)))
	}
	if f.host != "" && len(g.hosts) <= maxNamedHosts && !slices.Contains(g.hosts, f.host) {
		g.hosts = append(g.hosts, f.host)
	}
	g.count++
}

// describeHosts returns the end of the line that has the group's cause.
func (g *failureGroup) describeHosts() string {
	switch hosts := slices.Sorted(slices.Values(g.hosts)); {
	case len(hosts) == 0:
		return ""
	case len(hosts) > maxNamedHosts:
		return " (on " + strings.Join(hosts[:maxNamedHosts], ", ") + " and others)"
	default:
		return " (on " + strings.Join(hosts, ", ") + ")"
	}
}

// print prints each group with its items, and the command of its first task.
func (s *failures) print(w io.Writer, command func(partition int) string) {
	slices.SortStableFunc(s.groups, func(a, b *failureGroup) int { return b.count - a.count })
	for _, g := range s.groups {
		labels := strings.Join(g.labels, ", ")
		if more := g.count - len(g.labels); more > 0 {
			labels += " and " + phrase.Comma(more) + " more"
		}
		fmt.Fprintf(w, "  %s\n    %s\n", phrase.Escape(g.first.describe()+g.describeHosts()), labels)
		if line := command(g.first.partition); line != "" && len(line) <= maxCommandBytes {
			fmt.Fprintln(w, "   ", line)
		}
		if g.first.hint != "" {
			fmt.Fprintln(w, "   ", g.first.hint)
		}
	}
}
