package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// topEvery is the pause between reads, and topPatience the time after which a read counts as failed.
	topEvery    = time.Second
	topPatience = 15 * time.Second
	// topPage is the number of runs or nodes that are read at once, topBrief that of nodes and standing jobs above the runs.
	topPage  = 100
	topBrief = 3
	// topLogLines and topLogBytes bound the end of a log that is shown.
	topLogLines = 500
	topLogBytes = 1 << 20
)

func (e *env) topCommand() *cobra.Command {
	var q topQuestion
	c := &cobra.Command{
		Use: "top", Short: "Watch runs, failures and nodes", Args: args(0, "no arguments"),
		Long: "Shows the runs, newest first, with failed standing jobs and the nodes, and keeps them up to date.\n" +
			"Without a terminal it prints them once.\n\nKeys:\n" + topKeys + "\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			if e.forPrograms() {
				return usage("`agent top` has no output for programs\nuse `agent job list` with -json, -t or -q")
			}
			return e.top(c.Context(), q)
		},
	}
	c.Flags().StringVar(&q.search, "filter", "", "only runs whose ID begins with this `TEXT`, or that match it as an expression")
	return c
}

func (e *env) top(ctx context.Context, q topQuestion) error {
	client, err := e.client()
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	m := &topModel{e: e, question: q, read: func(q topQuestion) topAnswer { return q.ask(ctx, client) }}
	if m.answer = m.read(q); m.answer.err != nil {
		return m.answer.err
	}
	if in, ok := e.in.(*os.File); !ok || !terminal(in) || !terminal(e.out) {
		m.width = 2 * defaultWidth
		head, body := m.content()
		_, err := fmt.Fprintln(e.out, strings.Join(append(head, body...), "\n"))
		return err
	}
	m.move(0)
	_, err = tea.NewProgram(m, tea.WithContext(ctx), tea.WithInput(e.in), tea.WithOutput(e.out), tea.WithoutSignalHandler()).Run()
	if errors.Is(err, context.Canceled) { // a signal
		return nil
	}
	return err
}

// topView is a screen of `agent top`.
type topView int

const (
	topRuns topView = iota
	topNodes
	topRun
	topLog
)

// topQuestion selects the data of a screen.
type topQuestion struct {
	view           topView
	status, search string // of the runs
	page           string // token
	run, namespace string
	partition      int
	stderr         bool
}

// topAnswer has the data of a screen.
type topAnswer struct {
	to  topQuestion
	at  time.Time
	err error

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

func (q topQuestion) ask(ctx context.Context, c *api.Client) topAnswer {
	ctx, stop := context.WithTimeout(ctx, topPatience)
	defer stop()
	a := topAnswer{to: q}
	switch q.view {
	case topRuns:
		a.err = a.readRuns(ctx, c)
	case topNodes:
		a.nodes, a.nodesMeta, a.err = c.Nodes(ctx, troubledFirst(topPage, q.page))
		a.next = a.nodesMeta.NextToken
	case topRun:
		a.summary, _, a.err = c.Summary(ctx, q.run, api.Read{Params: url.Values{"namespace": {q.namespace}}})
	case topLog:
		a.err = a.readLog(ctx, c)
	}
	a.at = time.Now()
	return a
}

func troubledFirst(n int, page string) api.Read {
	r := (&pageFlags{perPage: n, token: page}).read()
	r.Params.Set("troubled_first", "true")
	return r
}

func (a *topAnswer) readRuns(ctx context.Context, c *api.Client) (err error) {
	if a.totals, _, err = c.RunTotals(ctx, api.Read{}); err != nil {
		return err
	}
	which := url.Values{}
	if a.to.status != "" {
		which.Set("status", a.to.status)
	}
	if sheaf.CheckName("", a.to.search) == nil {
		which.Set("prefix", a.to.search)
	} else if a.to.search != "" {
		which.Set("filter", a.to.search)
	}
	matching := a.totals
	if len(which) > 0 {
		if matching, _, err = c.RunTotals(ctx, api.Read{Params: which}); err != nil {
			return err
		}
	}
	which.Set("newest", "true")
	which.Set("per_page", strconv.Itoa(topPage))
	which.Set("next_token", a.to.page)
	var m api.Meta
	if a.runs, m, err = c.Runs(ctx, api.Read{Params: which}); err != nil {
		return err
	}
	a.matching, a.next = matching.Total, m.NextToken
	a.nodes, a.nodesMeta, a.nodesErr = c.Nodes(ctx, troubledFirst(topBrief, ""))
	a.standing, a.standingMeta, err = c.AllStanding(ctx, "", troubledFirst(topBrief, ""))
	return err
}

func (a *topAnswer) readLog(ctx context.Context, c *api.Client) error {
	log, err := c.Log(ctx, a.to.run, a.to.partition, api.LogOptions{Namespace: a.to.namespace, Stderr: a.to.stderr, Tail: topLogLines})
	if err != nil {
		return err
	}
	defer log.Close()
	text, err := io.ReadAll(io.LimitReader(log, topLogBytes))
	if a.log = string(text); len(text) == topLogBytes {
		a.log += "\n[the rest is too long for this screen: use agent job logs]"
	}
	return err
}
