package plan

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Graph has jobs by name, and the consumers of each source: the result of a job, or other data.
type Graph struct {
	jobs      map[string]sheaf.Standing
	roots     []string              // sources that no job produces, in order
	consumers map[string][]consumer // by the name of a job, or by source
}

// consumer is an input of a job.
type consumer struct {
	job, input string
	triggers   bool // a change of the input starts the job
}

// NewGraph returns the graph of jobs with their inputs.
func NewGraph(jobs []sheaf.Standing) *Graph {
	g := &Graph{jobs: map[string]sheaf.Standing{}, consumers: map[string][]consumer{}}
	for _, job := range jobs {
		g.jobs[job.Name] = job
	}
	for _, job := range jobs {
		if len(job.Inputs) == 0 {
			g.roots = append(g.roots, job.Name)
		}
		for _, in := range job.Inputs {
			source := in.Source
			producer, _, isResult := sheaf.CutResult(in.Source)
			if isResult && g.jobs[producer].Name != "" {
				source = producer
			} else if g.consumers[source] == nil {
				g.roots = append(g.roots, source)
			}
			g.consumers[source] = append(g.consumers[source], consumer{job.Name, in.Name, slices.Contains(job.OnChange, in.Name)})
		}
	}
	return g
}

// WriteTree writes a tree below each root. The consumers of a job with several inputs appear only below the first.
func (g *Graph) WriteTree(w io.Writer) error {
	var b strings.Builder
	visited := map[string]bool{}
	var writeChildren func(source, indent string)
	writeChildren = func(source, indent string) {
		for i, r := range g.consumers[source] {
			branch, next := "├─", "│  "
			if i == len(g.consumers[source])-1 {
				branch, next = "└─", "   "
			}
			arrow := " "
			if r.triggers {
				arrow = "→ "
			}
			fmt.Fprintf(&b, "%s%s%s%s", indent, branch, arrow, phrase.Escape(r.job))
			if visited[r.job] && len(g.consumers[r.job]) > 0 {
				b.WriteString(" (see above)\n")
				continue
			}
			visited[r.job] = true
			b.WriteByte('\n')
			writeChildren(r.job, indent+next)
		}
	}
	for _, source := range g.roots {
		b.WriteString(phrase.Escape(source) + "\n")
		writeChildren(source, "")
	}
	for _, name := range slices.Sorted(maps.Keys(g.jobs)) { // jobs that read each other's results without starting each other
		if !visited[name] && len(g.jobs[name].Inputs) > 0 {
			visited[name] = true
			b.WriteString(phrase.Escape(name) + "\n")
			writeChildren(name, "")
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// WriteDot writes the graph for Graphviz. Dashed edges trigger nothing.
func (g *Graph) WriteDot(w io.Writer) error {
	var b strings.Builder
	b.WriteString("digraph jobs {\n  rankdir=LR\n")
	for _, name := range slices.Sorted(maps.Keys(g.jobs)) {
		fmt.Fprintf(&b, "  %s [shape=box, label=%s]\n", dotQuote("job "+name), dotQuote(name))
	}
	for _, source := range slices.Sorted(maps.Keys(g.consumers)) {
		from := "job " + source
		if g.jobs[source].Name == "" {
			from = "source " + source
			fmt.Fprintf(&b, "  %s [shape=folder, label=%s]\n", dotQuote(from), dotQuote(source))
		}
		for _, r := range g.consumers[source] {
			style := ""
			if !r.triggers {
				style = ", style=dashed"
			}
			fmt.Fprintf(&b, "  %s -> %s [label=%s%s]\n", dotQuote(from), dotQuote("job "+r.job), dotQuote(r.input), style)
		}
	}
	b.WriteString("}\n")
	_, err := io.WriteString(w, b.String())
	return err
}

// dotQuote quotes a string so that Graphviz shows it literally: a backslash would begin an escape.
func dotQuote(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(phrase.Escape(s)) + `"`
}
