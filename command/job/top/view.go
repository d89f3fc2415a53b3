package top

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"charm.land/lipgloss/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// barWidth is the width of the bars in lists, in columns.
const barWidth = 10

// minIDWidth is the minimum width of a run's ID, in columns.
const minIDWidth = 8

// View implements tea.Model. The header and the footer stay in place while the body scrolls.
func (m *model) View() tea.View {
	header, body := m.content()
	visible := make([]string, m.bodyHeight(header))
	copy(visible, body[min(m.scroll, len(body)):])
	lines := slices.Concat(header, visible, m.footer())
	lines = lines[max(0, len(lines)-max(m.height, 1)):]
	for i := range lines {
		lines[i] = ansi.Truncate(strings.TrimRight(strings.ReplaceAll(lines[i], "\t", " "), " "), m.width, "…")
	}
	v := tea.NewView(strings.Join(lines, "\n"))
	v.AltScreen = true
	return v
}

// bodyHeight returns the number of lines for the body.
func (m *model) bodyHeight(header []string) int { return max(1, m.height-len(header)-len(m.footer())) }

func (m *model) color(s string, style lipgloss.Style) string {
	return m.ui.Color(m.ui.Stdout, s, style)
}

// wrap breaks printable text into lines that fit.
func (m *model) wrap(text string) []string {
	return strings.Split(ansi.Wrap(strings.ReplaceAll(text, "\t", "    "), m.width, ""), "\n")
}

// screenKeys has the keys that the footer of each screen names.
var screenKeys = map[screen]string{
	runsScreen:  "Enter open · f failed · u unfinished · / filter · n nodes",
	nodesScreen: "Esc back",
	runScreen:   "Enter log · Esc back",
	logScreen:   "] [ partition · e stdout/stderr · Esc back",
}

func (m *model) footer() []string {
	var lines []string
	if m.fetchErr != nil {
		text := phrase.Escape(m.fetchErr.Error())
		if m.upToDate() {
			text = "not updated since " + m.data.fetchedAt.Format(time.TimeOnly) + ": " + text
		}
		for _, line := range m.wrap(text) {
			lines = append(lines, m.color(line, output.Red))
		}
	}
	if m.filterInput != nil {
		text := "Name or expression: " + phrase.Escape(*m.filterInput) + "█"
		return append(lines, ansi.TruncateLeft(text, lipgloss.Width(text)-m.width, ""))
	}
	keys := screenKeys[m.query.screen]
	if m.query.page != "" || m.data.next != "" {
		keys += " · ] [ page"
	}
	return append(lines, m.color(keys+" · q quit", output.Dim))
}

func (m *model) content() (header, body []string) {
	s, q := &m.data, m.query
	if q.screen == logScreen {
		stream := "stdout"
		if q.stderr {
			stream = "stderr"
		}
		header = []string{fmt.Sprintf("%s/%d: the last %d lines of %s", phrase.Escape(q.run), q.partition, maxLogLines, stream), ""}
	}
	switch {
	case !m.upToDate() && m.fetchErr != nil:
		return header, nil
	case !m.upToDate():
		return header, []string{"reading…"}
	case q.screen == logScreen:
		return header, m.wrap(output.Indent(strings.ReplaceAll(s.log, "\r\n", "\n"), ""))
	case q.screen == nodesScreen:
		return []string{m.nodesTitle()}, m.nodeLines()
	case q.screen == runScreen:
		var text strings.Builder
		ui := *m.ui
		ui.Stderr = &text // hints go to the screen, too
		var conn connection.Settings
		if q.namespace != sheaf.DefaultNamespace {
			conn.Flags.Namespace = q.namespace
		}
		progress.PrintOutcome(&ui, &text, s.summary, conn.RunArgs(s.summary.ID))
		return append(progress.Lines(m.ui, s.summary, m.width, s.fetchedAt), ""), m.wrap(text.String())
	}
	runs := m.runLines()
	return append(m.overview(), runs[0]), runs[1:]
}

// overview returns the lines above the runs: totals, standing jobs and nodes.
func (m *model) overview() []string {
	s, unfinished := &m.data, 0
	for status, n := range s.totals.Status {
		if !status.Terminal() {
			unfinished += n
		}
	}
	count := func(n int, text string, style lipgloss.Style) string {
		if n == 0 {
			style = output.Plain
		}
		return m.color(phrase.Comma(n)+" "+text, style)
	}
	lines := []string{fmt.Sprintf("Last 24 h: %s, %s · %s · %s", count(s.totals.LastDay[sheaf.RunFailed], "failed", output.Red),
		count(s.totals.LastDay[sheaf.RunSucceeded], "succeeded", output.Green), count(unfinished, "unfinished", output.Yellow),
		s.fetchedAt.Format(time.TimeOnly))}
	if s.standingMeta.Total > 0 {
		lines = append(lines,
			phrase.Count(s.standingMeta.Total, "standing job")+", "+count(s.standingMeta.Troubled, "failed last time", output.Red))
		lines = append(lines, m.standingLines()...)
	}
	lines = append(lines, m.nodesTitle())
	lines = append(lines, m.nodeLines()...)
	title := phrase.Count(s.totals.Total, "run")
	if filter := strings.TrimSpace(s.query.status + " " + s.query.search); filter != "" {
		title = fmt.Sprintf("%s of %s: %s", phrase.Comma(s.matching), title, phrase.Escape(filter))
	}
	if len(s.runs) < s.matching {
		title += fmt.Sprintf(" (%d on this page)", len(s.runs))
	}
	return append(lines, "", title)
}

func (m *model) status(r sheaf.RunStub) string {
	switch r.Status {
	case sheaf.RunSucceeded:
		return m.color("✓ succeeded", output.Green)
	case sheaf.RunFailed:
		return m.color("✕ failed", output.Red)
	case sheaf.RunCancelled:
		return "⊘ cancelled"
	}
	if r.Held {
		return m.color("‖ paused", output.Yellow)
	}
	if r.Stuck != "" {
		return m.color("! stuck", output.Yellow)
	}
	return m.color("▸ "+phrase.Escape(string(r.Status)), output.Yellow)
}

func (m *model) standingLines() []string {
	var rows [][]string
	for _, job := range m.data.standing {
		last, next := "no run", "when data change"
		if job.Run != nil {
			last = m.status(*job.Run)
		}
		if job.Paused {
			next = "paused"
		} else if job.Next != nil {
			next = "next in " + output.Duration(job.Next.Sub(m.data.fetchedAt).Round(time.Second))
		}
		rows = append(rows, []string{"  " + phrase.Escape(job.Name), last, next})
	}
	return new(output.Columns).Align(rows)
}

func (m *model) nodesTitle() string {
	s := &m.data
	switch {
	case s.nodesErr != nil:
		return "nodes: " + phrase.Escape(s.nodesErr.Error())
	case s.nodesMeta.Troubled > 0:
		return phrase.Count(s.nodesMeta.Total, "node") + ", " + m.color(fmt.Sprintf("%d with problems", s.nodesMeta.Troubled), output.Red)
	}
	return phrase.Count(s.nodesMeta.Total, "node")
}

func (m *model) nodeLines() []string {
	var rows [][]string
	for _, n := range m.data.nodes {
		load := min(n.Load, 1)
		filled := int(math.Ceil(load * barWidth))
		bar := progress.Bar(m.ui, m.ui.Stdout, sheaf.PartitionCounts{Succeeded: filled, Total: barWidth}, barWidth)
		note := cmp.Or(n.Refuses, n.Avoided)
		if note == "" && load == 1 && n.Bottleneck != "" {
			note = "full: " + n.Bottleneck
		}
		rows = append(rows,
			[]string{"  " + phrase.Escape(n.Name), phrase.Escape(output.NodeStatus(n)), fmt.Sprintf("%s %3.0f %%", bar, 100*load),
				phrase.Escape(note)})
	}
	return new(output.Columns).Align(rows)
}

// runLines returns the heading, and a line for each run.
func (m *model) runLines() []string {
	rows := [][]string{{"  RUN", "STATUS", "", "DONE", "FAILED", "TOOK", ""}}
	for _, r := range m.data.runs {
		id, p := output.Truncate(phrase.Escape(string(r.ID)), max(m.width/3, minIDWidth)), r.Partitions
		if r.ID == m.selected {
			id = "> " + m.color(id, output.Plain.Reverse(true))
		} else {
			id = "  " + id
		}
		took := cmp.Or(output.Took(r, m.data.fetchedAt), "-")
		rows = append(rows, []string{
			id, m.status(r), progress.Bar(m.ui, m.ui.Stdout, p, barWidth), phrase.Comma(output.Done(p)) + "/" + phrase.Comma(p.Total),
			phrase.Comma(p.Failed), took, phrase.Escape(cmp.Or(r.Stuck, r.Error)),
		})
	}
	return new(output.Columns).Align(rows)
}
