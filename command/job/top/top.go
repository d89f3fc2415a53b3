// Package top implements `agent top`, a terminal dashboard of runs, failures and nodes.
package top

import (
	"context"
	"errors"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	refreshInterval = time.Second
	fetchTimeout    = 15 * time.Second
	pageSize        = 100 // runs or nodes
	overviewRows    = 3   // nodes and standing jobs above the runs
	// maxLogLines and maxLogBytes limit the tail of a log.
	maxLogLines = 500
	maxLogBytes = 1 << 20
	plainWidth  = 160 // columns, without a terminal
)

// Run shows the dashboard until the user quits. Without a terminal it prints the first screen once. filter selects the runs.
func Run(ctx context.Context, ui *output.UI, client *api.Client, filter string) error {
	q := query{search: filter}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := &model{ui: ui, query: q, fetch: func(q query) snapshot { return q.fetch(ctx, client) }}
	m.data = m.fetch(q)
	if m.data.err != nil {
		return m.data.err
	}
	if !output.IsTerminal(ui.Stdin) || !output.IsTerminal(ui.Stdout) {
		m.width = plainWidth
		header, body := m.content()
		for _, line := range append(header, body...) {
			ui.Println(strings.TrimRight(line, " "))
		}
		return nil
	}
	m.move(0)
	_, err := tea.NewProgram(m, tea.WithContext(ctx), tea.WithInput(ui.Stdin), tea.WithOutput(ui.Stdout), tea.WithoutSignalHandler()).Run()
	if errors.Is(err, context.Canceled) { // a signal
		return nil
	}
	return err
}

// screen identifies a screen of the dashboard.
type screen int

const (
	runsScreen screen = iota
	nodesScreen
	runScreen
	logScreen
)

// query selects the data of a screen.
type query struct {
	screen         screen
	status, search string // of the runs
	page           string // token
	run, namespace string
	partition      int
	stderr         bool
}

// snapshot has the data of a screen.
type snapshot struct {
	query     query
	fetchedAt time.Time
	err       error

	totals       api.RunTotals
	matching     int
	runs         []sheaf.RunStub
	next         string // token of the next page
	standing     []sheaf.Standing
	standingMeta api.Meta
	nodes        []sheaf.Node
	nodesMeta    api.Meta
	nodesErr     error // a token may read jobs, and not nodes
	summary      sheaf.RunSummary
	log          string
}

func (q query) fetch(ctx context.Context, c *api.Client) snapshot {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	s := snapshot{query: q}
	switch q.screen {
	case runsScreen:
		s.err = s.fetchRuns(ctx, c)
	case nodesScreen:
		s.nodes, s.nodesMeta, s.err = c.Nodes(ctx, troubledFirst(pageSize, q.page))
		s.next = s.nodesMeta.NextToken
	case runScreen:
		s.summary, _, s.err = c.Summary(ctx, q.run, api.Read{Params: url.Values{"namespace": {q.namespace}}})
	case logScreen:
		s.err = s.fetchLog(ctx, c)
	}
	s.fetchedAt = time.Now()
	return s
}

func troubledFirst(n int, page string) api.Read {
	return api.Read{Params: url.Values{"troubled_first": {"true"}, "per_page": {strconv.Itoa(n)}, "next_token": {page}}}
}

func (s *snapshot) fetchRuns(ctx context.Context, c *api.Client) (err error) {
	if s.totals, _, err = c.RunTotals(ctx, api.Read{}); err != nil {
		return err
	}
	params := url.Values{}
	if s.query.status != "" {
		params.Set("status", s.query.status)
	}
	if sheaf.CheckName("", s.query.search) == nil {
		params.Set("search", s.query.search)
	} else if s.query.search != "" {
		params.Set("filter", s.query.search)
	}
	matching := s.totals
	if len(params) > 0 {
		if matching, _, err = c.RunTotals(ctx, api.Read{Params: params}); err != nil {
			return err
		}
	}
	params.Set("active_first", "true")
	params.Set("per_page", strconv.Itoa(pageSize))
	params.Set("next_token", s.query.page)
	var m api.Meta
	if s.runs, m, err = c.Runs(ctx, api.Read{Params: params}); err != nil {
		return err
	}
	s.matching, s.next = matching.Total, m.NextToken
	s.nodes, s.nodesMeta, s.nodesErr = c.Nodes(ctx, troubledFirst(overviewRows, ""))
	s.standing, s.standingMeta, err = c.AllStanding(ctx, "", troubledFirst(overviewRows, ""))
	return err
}

func (s *snapshot) fetchLog(ctx context.Context, c *api.Client) error {
	log, err := c.Log(ctx, s.query.run, s.query.partition,
		api.LogOptions{Namespace: s.query.namespace, Stderr: s.query.stderr, Tail: maxLogLines})
	if err != nil {
		return err
	}
	defer log.Close()
	data, err := io.ReadAll(io.LimitReader(log, maxLogBytes))
	s.log = string(data)
	if len(data) == maxLogBytes {
		s.log += "\n[the rest is too long for this screen: use agent job logs]"
	}
	return err
}
