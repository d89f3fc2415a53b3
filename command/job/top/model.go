package top

import (
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	tea "charm.land/bubbletea/v2"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// KeyHelp lists the key bindings.
const KeyHelp = `  j k, arrows    move; also PgUp, PgDn, Home and End
  Enter          open the run, then the log of its first failed partition
  Esc            go back, or clear the filter
  f, u           only failed runs, only unfinished runs
  /              filter by a part of the ID or name, or by an expression
  n              show all nodes
  ] [            next and previous page; in a log, partition
  e              in a log: switch between stdout and stderr
  q              quit`

// model is the state of the dashboard. Keys change its query, and snapshots for the current query fill the screen.
type model struct {
	ui            *output.UI
	fetch         func(query) snapshot
	width, height int

	query      query
	data       snapshot // of the last successful fetch
	fetchErr   error    // of the last fetch
	generation int      // of the latest fetch; ticks and snapshots of earlier ones are dropped
	history    []query  // the screens and pages that led here

	selected    sheaf.RunID // the cursor stays with its run when new ones arrive
	scroll      int         // first line of the body
	filterInput *string     // the filter, while it is edited
}

// tickMsg triggers the next fetch.
type tickMsg struct{ generation int }

// snapshotMsg delivers the result of a fetch.
type snapshotMsg struct {
	snapshot   snapshot
	generation int
}

// Init implements tea.Model.
func (m *model) Init() tea.Cmd {
	tick := tickMsg{m.generation}
	return tea.Tick(refreshInterval, func(time.Time) tea.Msg { return tick })
}

// Update implements tea.Model.
func (m *model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	previous := m.query
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
		m.move(0)
	case tickMsg:
		if msg.generation == m.generation {
			return m, m.refresh()
		}
	case snapshotMsg:
		if msg.generation == m.generation {
			m.receive(msg.snapshot)
			return m, m.Init()
		}
	case tea.PasteMsg:
		if m.filterInput != nil {
			*m.filterInput += msg.Content
		}
	case tea.KeyPressMsg:
		key := msg.String()
		switch {
		case key == "ctrl+c", key == "q" && m.filterInput == nil:
			return m, tea.Quit
		case key == "ctrl+z":
			return m, tea.Suspend
		case m.filterInput != nil:
			m.editFilter(key, msg.Text)
		default:
			m.handleKey(key)
		}
	}
	if m.query == previous {
		return m, nil
	}
	m.fetchErr, m.scroll = nil, 0
	return m, m.refresh()
}

func (m *model) refresh() tea.Cmd {
	m.generation++
	q, generation := m.query, m.generation
	return func() tea.Msg { return snapshotMsg{m.fetch(q), generation} }
}

func (m *model) receive(s snapshot) {
	m.fetchErr = s.err
	if s.err != nil {
		return
	}
	header, body := m.content()
	m.data = s
	if s.query.screen == logScreen && m.scroll+m.bodyHeight(header) >= len(body) {
		m.scroll = math.MaxInt32 // follow the end
	}
	m.move(0)
}

// upToDate reports whether the screen shows data for the current query.
func (m *model) upToDate() bool { return m.data.query == m.query }

func (m *model) cursor() int {
	return max(0, slices.IndexFunc(m.data.runs, func(r sheaf.RunStub) bool { return r.ID == m.selected }))
}

// move moves the cursor among runs, and scrolls other screens.
func (m *model) move(delta int) {
	header, body := m.content()
	bodyHeight := m.bodyHeight(header)
	runs := m.data.runs
	if m.upToDate() && len(runs) > 0 {
		cursor := min(max(m.cursor()+delta, 0), len(runs)-1)
		m.selected = runs[cursor].ID
		m.scroll = min(max(m.scroll, cursor-bodyHeight+1), cursor) // keep the cursor visible
	} else {
		m.scroll += delta
	}
	m.scroll = max(0, min(m.scroll, len(body)-bodyHeight))
}

func (m *model) handleKey(key string) {
	if step := m.step(key); step != 0 {
		m.move(step)
		return
	}
	q := &m.query
	switch {
	case key == "esc" && len(m.history) == 0:
		*q = query{}
	case key == "esc", key == "[" && q.page != "":
		m.pop()
	case q.screen == logScreen:
		m.handleLogKey(key)
	case key == "enter" && m.upToDate():
		m.open()
	case key == "]" && m.upToDate() && m.data.next != "":
		m.history = append(m.history, *q)
		q.page = m.data.next
	case q.screen == runsScreen:
		m.handleRunsKey(key)
	}
}

// step returns by how many lines a key moves, or 0 if it is no such key.
func (m *model) step(key string) int {
	const toEnd = 1 << 24
	switch key {
	case "j", "down":
		return 1
	case "k", "up":
		return -1
	case "pgdown":
		return m.height / 2
	case "pgup":
		return -m.height / 2
	case "end":
		return toEnd
	case "home":
		return -toEnd
	}
	return 0
}

func (m *model) handleLogKey(key string) {
	switch key {
	case "e":
		m.query.stderr = !m.query.stderr
	case "]":
		m.query.partition++
	case "[":
		m.query.partition = max(0, m.query.partition-1)
	}
}

func (m *model) handleRunsKey(key string) {
	switch key {
	case "f":
		m.toggleStatus("failed")
	case "u":
		m.toggleStatus("unfinished")
	case "/":
		m.filterInput = new(m.query.search)
	case "n":
		m.push(query{screen: nodesScreen})
	}
}

// toggleStatus shows only the runs with a status, or all again if it does so already.
func (m *model) toggleStatus(status string) {
	if status == m.query.status {
		status = ""
	}
	m.restart(query{status: status, search: m.query.search})
}

// restart shows the first page of a query, and forgets the history.
func (m *model) restart(q query) {
	m.query = q
	m.history = nil
}

func (m *model) push(q query) {
	m.history = append(m.history, m.query)
	m.query = q
}

func (m *model) pop() {
	last := len(m.history) - 1
	m.query = m.history[last]
	m.history = m.history[:last]
}

// open goes from a list to its run, and from a run to the log that matters most.
func (m *model) open() {
	if len(m.data.runs) > 0 {
		r := m.data.runs[m.cursor()]
		m.push(query{screen: runScreen, run: string(r.ID), namespace: r.Namespace})
		return
	}
	if m.query.screen != runScreen {
		return
	}
	q, s := m.query, m.data.summary
	q.screen = logScreen
	if len(s.Failures) > 0 && len(s.Failures[0].Partitions) > 0 {
		q.partition, q.stderr = s.Failures[0].Partitions[0].First, true
	} else if len(s.Slowest) > 0 {
		q.partition = s.Slowest[0].Index
	}
	m.push(q)
}

// editFilter handles a key while the filter is typed.
func (m *model) editFilter(key, text string) {
	switch key {
	case "enter":
		m.restart(query{status: m.query.status, search: strings.TrimSpace(*m.filterInput)})
		m.filterInput = nil
	case "esc":
		m.filterInput = nil
	case "ctrl+u":
		*m.filterInput = ""
	case "backspace", "ctrl+h":
		_, n := utf8.DecodeLastRuneInString(*m.filterInput)
		*m.filterInput = (*m.filterInput)[:len(*m.filterInput)-n]
	default:
		*m.filterInput += text
	}
}
