package top

import (
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	tea "charm.land/bubbletea/v2"

	"github.com/sheaf-run/agent/command/output"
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
		switch key := msg.String(); {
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
	if runs := m.data.runs; m.upToDate() && len(runs) > 0 {
		cursor := min(max(m.cursor()+delta, 0), len(runs)-1)
		m.selected, m.scroll = runs[cursor].ID, min(max(m.scroll, cursor-bodyHeight+1), cursor)
	} else {
		m.scroll += delta
	}
	m.scroll = max(0, min(m.scroll, len(body)-bodyHeight))
}

func (m *model) handleKey(key string) {
	steps := map[string]int{"j": 1, "down": 1, "k": -1, "up": -1, "pgdown": m.height / 2, "pgup": -m.height / 2, "end": 1 << 24,
		"home": -1 << 24}
	switch q := &m.query; {
	case steps[key] != 0:
		m.move(steps[key])
	case key == "esc" && len(m.history) == 0:
		*q = query{}
	case key == "esc", key == "[" && q.page != "":
		*q, m.history = m.history[len(m.history)-1], m.history[:len(m.history)-1]
	case q.screen == logScreen:
		q.stderr = q.stderr != (key == "e")
		q.partition = max(0, q.partition+map[string]int{"]": 1, "[": -1}[key])
	case key == "enter" && m.upToDate():
		m.open()
	case key == "]" && m.upToDate() && m.data.next != "":
		m.history = append(m.history, *q)
		q.page = m.data.next
	case q.screen == runsScreen:
		m.handleRunsKey(key)
	}
}

func (m *model) handleRunsKey(key string) {
	switch key {
	case "f", "u":
		status := map[string]string{"f": "failed", "u": "unfinished"}[key]
		if status == m.query.status {
			status = ""
		}
		m.query, m.history = query{status: status, search: m.query.search}, nil
	case "/":
		m.filterInput = new(m.query.search)
	case "n":
		m.push(query{screen: nodesScreen})
	}
}

func (m *model) push(q query) { m.history, m.query = append(m.history, m.query), q }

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
		m.query, m.history, m.filterInput = query{status: m.query.status, search: strings.TrimSpace(*m.filterInput)}, nil, nil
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
