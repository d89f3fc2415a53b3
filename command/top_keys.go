package command

import (
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	tea "charm.land/bubbletea/v2"

	"github.com/sheaf-run/agent/sheaf"
)

const topKeys = `  j k, arrows    move; also PgUp, PgDn, Home and End
  Enter          open the run, then the log of its first failed partition
  Esc            go back, or clear the filter
  f, u           only failed runs, only unfinished runs
  /              filter by the beginning of the ID, or by an expression
  n              show all nodes
  ] [            next and previous page; in a log, partition
  e              in a log: switch between stdout and stderr
  q              quit`

// topModel is the state of `agent top`. Keys change its question, and answers to the present question fill the screen.
type topModel struct {
	e             *env
	read          func(topQuestion) topAnswer
	width, height int

	question topQuestion
	answer   topAnswer     // the last one without an error
	problem  error         // of the last read
	asked    int           // number of the latest read; timers and answers of earlier ones are dropped
	before   []topQuestion // the screens and pages that led here

	chosen sheaf.RunID // the cursor stays with its run when new ones arrive
	scroll int         // first line of the body
	typed  *string     // the filter, while it is edited
}

// topDue says that the pause after a read is over.
type topDue struct{ asked int }

// topRead delivers an answer.
type topRead struct {
	topAnswer
	asked int
}

// Init implements tea.Model.
func (m *topModel) Init() tea.Cmd {
	due := topDue{m.asked}
	return tea.Tick(topEvery, func(time.Time) tea.Msg { return due })
}

// Update implements tea.Model.
func (m *topModel) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	was := m.question
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
		m.move(0)
	case topDue:
		if msg.asked == m.asked {
			return m, m.ask()
		}
	case topRead:
		if msg.asked == m.asked {
			m.receive(msg.topAnswer)
			return m, m.Init()
		}
	case tea.PasteMsg:
		if m.typed != nil {
			*m.typed += msg.Content
		}
	case tea.KeyPressMsg:
		switch key := msg.String(); {
		case key == "ctrl+c", key == "q" && m.typed == nil:
			return m, tea.Quit
		case key == "ctrl+z":
			return m, tea.Suspend
		case m.typed != nil:
			m.edit(key, msg.Text)
		default:
			m.press(key)
		}
	}
	if m.question == was {
		return m, nil
	}
	m.problem, m.scroll = nil, 0
	return m, m.ask()
}

func (m *topModel) ask() tea.Cmd {
	m.asked++
	q, asked := m.question, m.asked
	return func() tea.Msg { return topRead{m.read(q), asked} }
}

func (m *topModel) receive(a topAnswer) {
	if m.problem = a.err; a.err != nil {
		return
	}
	head, body := m.content()
	if m.answer = a; a.to.view == topLog && m.scroll+m.room(head) >= len(body) {
		m.scroll = math.MaxInt32 // follow the end
	}
	m.move(0)
}

// current reports whether the screen shows the answer to the present question.
func (m *topModel) current() bool { return m.answer.to == m.question }

func (m *topModel) cursor() int {
	return max(0, slices.IndexFunc(m.answer.runs, func(r sheaf.RunStub) bool { return r.ID == m.chosen }))
}

// move moves the cursor among runs, and scrolls other screens.
func (m *topModel) move(by int) {
	head, body := m.content()
	room := m.room(head)
	if runs := m.answer.runs; m.current() && len(runs) > 0 {
		at := min(max(m.cursor()+by, 0), len(runs)-1)
		m.chosen, m.scroll = runs[at].ID, min(max(m.scroll, at-room+1), at)
	} else {
		m.scroll += by
	}
	m.scroll = max(0, min(m.scroll, len(body)-room))
}

func (m *topModel) press(key string) {
	steps := map[string]int{"j": 1, "down": 1, "k": -1, "up": -1, "pgdown": m.height / 2, "pgup": -m.height / 2, "end": 1 << 24,
		"home": -1 << 24}
	switch q := &m.question; {
	case steps[key] != 0:
		m.move(steps[key])
	case key == "esc" && len(m.before) == 0:
		*q = topQuestion{}
	case key == "esc", key == "[" && q.page != "":
		*q, m.before = m.before[len(m.before)-1], m.before[:len(m.before)-1]
	case q.view == topLog:
		q.stderr = q.stderr != (key == "e")
		q.partition = max(0, q.partition+map[string]int{"]": 1, "[": -1}[key])
	case key == "enter" && m.current():
		m.open()
	case key == "]" && m.current() && m.answer.next != "":
		m.before = append(m.before, *q)
		q.page = m.answer.next
	case q.view == topRuns:
		m.pressAtRuns(key)
	}
}

func (m *topModel) pressAtRuns(key string) {
	switch key {
	case "f", "u":
		status := map[string]string{"f": "failed", "u": "unfinished"}[key]
		if status == m.question.status {
			status = ""
		}
		m.question, m.before = topQuestion{status: status, search: m.question.search}, nil
	case "/":
		m.typed = new(m.question.search)
	case "n":
		m.enter(topQuestion{view: topNodes})
	}
}

func (m *topModel) enter(q topQuestion) { m.before, m.question = append(m.before, m.question), q }

// open goes from a list to its run, and from a run to the log that matters most.
func (m *topModel) open() {
	if len(m.answer.runs) > 0 {
		r := m.answer.runs[m.cursor()]
		m.enter(topQuestion{view: topRun, run: string(r.ID), namespace: r.Namespace})
		return
	}
	if m.question.view != topRun {
		return
	}
	q, s := m.question, m.answer.summary
	if q.view = topLog; len(s.Failures) > 0 && len(s.Failures[0].Partitions) > 0 {
		q.partition, q.stderr = s.Failures[0].Partitions[0].First, true
	} else if len(s.Slowest) > 0 {
		q.partition = s.Slowest[0].Index
	}
	m.enter(q)
}

// edit handles a key while the filter is typed.
func (m *topModel) edit(key, text string) {
	switch key {
	case "enter":
		m.question, m.before, m.typed = topQuestion{status: m.question.status, search: strings.TrimSpace(*m.typed)}, nil, nil
	case "esc":
		m.typed = nil
	case "ctrl+u":
		*m.typed = ""
	case "backspace", "ctrl+h":
		_, n := utf8.DecodeLastRuneInString(*m.typed)
		*m.typed = (*m.typed)[:len(*m.typed)-n]
	default:
		*m.typed += text
	}
}
