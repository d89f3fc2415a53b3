package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// changesAtOnce is how many runs are stopped or deleted at once.
	changesAtOnce = 8
	// matchesShown is how many runs are listed before the question.
	matchesShown = 10
)

// matching is a command that changes one run, or with -filter every run that matches.
type matching struct {
	verb, past string                     // "stop", "stopped"
	applies    func(sheaf.RunStatus) bool // to runs in this state; a filter leaves out the others
	change     func(context.Context, *api.Client, sheaf.RunStub) (sheaf.RunStub, error)
	loss       string // consequence of the change, for the question
	others     string // the state of runs to which it does not apply

	filter string
	yes    bool
}

// bind adds the flags, and allows the command without a run if there is a filter.
func (m *matching) bind(e *env, c *cobra.Command) {
	one := c.RunE
	c.Flags().StringVar(&m.filter, "filter", "",
		m.verb+" all runs that match this `EXPRESSION` over the fields of `agent job list -json`, for example 'name == \"resize\"'")
	c.Flags().BoolVar(&m.yes, "yes", false, "do not ask, with -filter")
	c.Args = func(c *cobra.Command, given []string) error {
		if !c.Flags().Changed("filter") {
			return args(1, "one run, or -filter")(c, given)
		}
		if len(given) > 0 {
			return usage("`%s` takes a run or -filter, not both", c.CommandPath())
		}
		if m.filter == "" {
			return usage("-filter is empty: to %s all runs, use -filter true", m.verb)
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, given []string) error {
		if !c.Flags().Changed("filter") {
			return one(c, given)
		}
		return m.all(c.Context(), e)
	}
}

// all changes the runs that match when it starts. Runs that are submitted later stay as they are.
func (m *matching) all(ctx context.Context, e *env) error {
	client, err := e.client()
	if err != nil {
		return err
	}
	runs, err := pages(e, pageFlags{filter: m.filter}, nil, func(r api.Read) ([]sheaf.RunStub, api.Meta, error) {
		return client.Runs(ctx, r)
	})
	if err != nil {
		return err
	}
	found := len(runs)
	runs = slices.DeleteFunc(runs, func(r sheaf.RunStub) bool { return !m.applies(r.Status) })
	if len(runs) == 0 {
		if ok, err := e.shaped(runs); ok {
			return err
		}
		if found == 0 {
			e.hint("no run matches %s", m.filter)
		} else {
			e.hint("nothing to %s: all %s %s", m.verb, counted(found, "matching run"), m.others)
		}
		return nil
	}
	if !m.yes {
		slices.SortStableFunc(runs, func(a, b sheaf.RunStub) int { return b.Submitted.Compare(a.Submitted) })
		for _, r := range runs[:min(matchesShown, len(runs))] {
			fmt.Fprintf(e.err, "%s  %s  %s\n", r.ID, statusText(r), countsText(r.Partitions))
		}
		if more := len(runs) - matchesShown; more > 0 {
			fmt.Fprintf(e.err, "and %d more\n", more)
		}
		if err := e.confirm(fmt.Sprintf("%s %s%s?", m.verb, counted(len(runs), "run"), m.loss)); err != nil {
			return err
		}
	}
	changed, failed := m.changeAll(ctx, client, runs)
	ids := make([]string, len(changed))
	for i, r := range changed {
		ids[i] = string(r.ID)
	}
	if ok, err := e.shaped(changed, ids...); ok {
		return errors.Join(err, failed)
	}
	fmt.Fprintf(e.out, "%s %s\n", counted(len(changed), "run"), m.past)
	return failed
}

// changeAll changes runs, several at a time. It goes on after a failure, and returns the runs in their order.
func (m *matching) changeAll(ctx context.Context, client *api.Client, runs []sheaf.RunStub) ([]sheaf.RunStub, error) {
	var mu sync.Mutex
	var failed []error
	done := make([]*sheaf.RunStub, len(runs))
	var g errgroup.Group
	g.SetLimit(changesAtOnce)
	for i, r := range runs {
		g.Go(func() error {
			got, err := m.change(ctx, client, r)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				done[i] = &got
			case ctx.Err() == nil && sheaf.ClassOf(err) != sheaf.NotFound: // somebody else may have deleted it
				failed = append(failed, fmt.Errorf("%s: %w", r.ID, err))
			}
			return nil
		})
	}
	_ = g.Wait() // failures are in failed
	changed := []sheaf.RunStub{}
	for _, r := range done {
		if r != nil {
			changed = append(changed, *r)
		}
	}
	if len(failed) > 0 {
		return changed, sheaf.ClassOf(failed[0]).Errorf("%s could not be %s", counted(len(failed), "run"), m.past).
			WithCause(errors.Join(failed...))
	}
	return changed, ctx.Err()
}
