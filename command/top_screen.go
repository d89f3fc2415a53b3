package command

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
	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
)

// topBar is the width of the bars in lists, in columns.
const topBar = 10

// View implements tea.Model. The head and the foot stay in place while the body scrolls.
func (m *topModel) View() tea.View {
	head, body := m.content()
	shown := make([]string, m.room(head))
	copy(shown, body[min(m.scroll, len(body)):])
	lines := slices.Concat(head, shown, m.foot())
	lines = lines[max(0, len(lines)-max(m.height, 1)):]
	for i := range lines {
		lines[i] = ansi.Truncate(strings.ReplaceAll(lines[i], "\t", " "), m.width, "…")
	}
	v := tea.NewView(strings.Join(lines, "\n"))
	v.AltScreen = true
	return v
}

// room returns the number of lines for the body.
func (m *topModel) room(head []string) int { return max(1, m.height-len(head)-len(m.foot())) }

func (m *topModel) paint(s string, style lipgloss.Style) string { return m.e.colour(m.e.out, s, style) }

// wrapped breaks printable text into lines that fit.
func (m *topModel) wrapped(text string) []string {
	return strings.Split(ansi.Wrap(strings.ReplaceAll(text, "\t", "    "), m.width, ""), "\n")
}

func (m *topModel) foot() []string {
	var lines []string
	if m.problem != nil {
		text := printable(m.problem.Error())
		if m.current() {
			text = "not updated since " + m.answer.at.Format(time.TimeOnly) + ": " + text
		}
		for _, line := range m.wrapped(text) {
			lines = append(lines, m.paint(line, red))
		}
	}
	if m.typed != nil {
		text := "ID or expression: " + printable(*m.typed) + "█"
		return append(lines, ansi.TruncateLeft(text, lipgloss.Width(text)-m.width, ""))
	}
	keys := [...]string{
		topRuns: "Enter open · f failed · u unfinished · / filter · n nodes", topNodes: "Esc back",
		topRun: "Enter log · Esc back", topLog: "] [ partition · e stdout/stderr · Esc back",
	}[m.question.view]
	if m.question.page != "" || m.answer.next != "" {
		keys += " · ] [ page"
	}
	return append(lines, m.paint(keys+" · q quit", dim))
}

func (m *topModel) content() (head, body []string) {
	a, q := &m.answer, m.question
	if q.view == topLog {
		head = []string{fmt.Sprintf("%s/%d: the last %d lines of %s",
			printable(q.run), q.partition, topLogLines, map[bool]string{false: "stdout", true: "stderr"}[q.stderr]), ""}
	}
	switch {
	case !m.current() && m.problem != nil:
		return head, nil
	case !m.current():
		return head, []string{"reading…"}
	case q.view == topLog:
		return head, m.wrapped(block(strings.ReplaceAll(a.log, "\r\n", "\n"), ""))
	case q.view == topNodes:
		return []string{m.nodesTitle()}, m.nodeLines()
	case q.view == topRun:
		var text strings.Builder
		// Hints go to the screen, too.
		e := env{out: m.e.out, err: &text, quiet: m.e.quiet, noColor: m.e.noColor, connect: m.e.connect, commands: m.e.commands}
		e.follow(&sheaf.Job{Namespace: q.namespace})
		e.conclude(&text, a.summary)
		return append(m.e.live(a.summary, m.width, a.at), ""), m.wrapped(text.String())
	}
	runs := m.runLines()
	return append(m.overview(), runs[0]), runs[1:]
}

// overview answers the first question: did the jobs work?
func (m *topModel) overview() []string {
	a, unfinished := &m.answer, 0
	for status, n := range a.totals.Status {
		if !status.Terminal() {
			unfinished += n
		}
	}
	count := func(n int, text string, style lipgloss.Style) string {
		if n == 0 {
			style = plain
		}
		return m.paint(humanize.Comma(int64(n))+" "+text, style)
	}
	lines := []string{fmt.Sprintf("Last 24 h: %s, %s · %s · %s", count(a.totals.LastDay[sheaf.RunFailed], "failed", red),
		count(a.totals.LastDay[sheaf.RunSucceeded], "succeeded", green), count(unfinished, "unfinished", yellow),
		a.at.Format(time.TimeOnly))}
	if a.standingMeta.Total > 0 {
		lines = append(lines, counted(a.standingMeta.Total, "standing job")+", "+count(a.standingMeta.Troubled, "failed last time", red))
		lines = append(lines, m.standingLines()...)
	}
	lines = append(append(lines, m.nodesTitle()), m.nodeLines()...)
	title := counted(a.totals.Total, "run")
	if filter := strings.TrimSpace(a.to.status + " " + a.to.search); filter != "" {
		title = fmt.Sprintf("%s of %s: %s", humanize.Comma(int64(a.matching)), title, printable(filter))
	}
	if len(a.runs) < a.matching {
		title += fmt.Sprintf(" (%d on this page)", len(a.runs))
	}
	return append(lines, "", title)
}

func (m *topModel) status(r sheaf.RunStub) string {
	switch r.Status {
	case sheaf.RunSucceeded:
		return m.paint("✓ succeeded", green)
	case sheaf.RunFailed:
		return m.paint("✕ failed", red)
	case sheaf.RunCancelled:
		return "⊘ cancelled"
	}
	return m.paint("▸ "+printable(statusText(r)), yellow)
}

func (m *topModel) standingLines() []string {
	var rows [][]string
	for _, x := range m.answer.standing {
		last, next := "no run", "when data change"
		if x.Run != nil {
			last = m.status(*x.Run)
		}
		if x.Paused {
			next = "paused"
		} else if x.Next != nil {
			next = "next in " + roughly(x.Next.Sub(m.answer.at))
		}
		rows = append(rows, []string{"  " + printable(x.Name), last, next})
	}
	return aligned(rows)
}

func (m *topModel) nodesTitle() string {
	a := &m.answer
	switch {
	case a.nodesErr != nil:
		return "nodes: " + printable(a.nodesErr.Error())
	case a.nodesMeta.Troubled > 0:
		return counted(a.nodesMeta.Total, "node") + ", " + m.paint(fmt.Sprintf("%d to look at", a.nodesMeta.Troubled), red)
	}
	return counted(a.nodesMeta.Total, "node")
}

func (m *topModel) nodeLines() []string {
	var rows [][]string
	for _, n := range m.answer.nodes {
		load := min(n.Load, 1)
		filled := int(math.Ceil(load * topBar))
		bar := strings.Repeat("█", filled) + m.paint(strings.Repeat("·", topBar-filled), dim)
		rows = append(rows, []string{"  " + printable(n.Name), printable(nodeStatus(n)), fmt.Sprintf("%s %3.0f %%", bar, 100*load),
			printable(cmp.Or(n.Refuses, n.Avoided))})
	}
	return aligned(rows)
}

// runLines returns the heading, and a line for each run.
func (m *topModel) runLines() []string {
	rows := [][]string{{"  RUN", "STATUS", "", "DONE", "FAILED", "AGE", ""}}
	for _, r := range m.answer.runs {
		id, p := cut(printable(string(r.ID)), max(m.width/3, minBar)), r.Partitions
		if r.ID == m.chosen {
			id = "> " + m.paint(id, plain.Reverse(true))
		} else {
			id = "  " + id
		}
		rows = append(rows, []string{
			id, m.status(r), m.e.shares(m.e.out, p, topBar), humanize.Comma(int64(done(p))) + "/" + humanize.Comma(int64(p.Total)),
			humanize.Comma(int64(p.Failed)), roughly(m.answer.at.Sub(r.Submitted)), printable(r.Error),
		})
	}
	return aligned(rows)
}

// aligned pads cells to columns. Unlike a tabwriter, it gives colours no width.
func aligned(rows [][]string) []string {
	widths := map[int]int{}
	for _, r := range rows {
		for i, cell := range r {
			widths[i] = max(widths[i], lipgloss.Width(cell))
		}
	}
	lines := make([]string, len(rows))
	for k, r := range rows {
		for i, cell := range r {
			lines[k] += cell + strings.Repeat(" ", widths[i]-lipgloss.Width(cell)+2)
		}
		lines[k] = strings.TrimRight(lines[k], " ")
	}
	return lines
}

// roughly formats a duration in its largest unit.
func roughly(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", max(d, 0)/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/(24*time.Hour))
}
