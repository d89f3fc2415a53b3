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
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxConcurrentChanges limits the runs that are stopped or deleted concurrently.
	maxConcurrentChanges = 8
	// maxListedRuns limits the runs that are listed before the prompt.
	maxListedRuns = 10
)

// bulkChange applies a command to several named runs, or to every run that matches -filter.
type bulkChange struct {
	ui   *output.UI
	conn *connection.Settings

	verb, pastTense string                     // "stop", "stopped"
	applies         func(sheaf.RunStatus) bool // whether it applies to a run in this state; a filter skips the others
	change          func(context.Context, *api.Client, sheaf.RunStub) (sheaf.RunStub, error)
	consequence     string // of the change, for the prompt
	skipReason      string // describes the runs that are skipped

	filter string
	yes    bool
}

// extend adds -filter and -yes to a command about one run.
func (b *bulkChange) extend(c *cobra.Command) *cobra.Command {
	runSingle := c.RunE
	c.Flags().StringVar(&b.filter, "filter", "",
		b.verb+" all runs that match this `EXPRESSION` over the fields of `agent job list -json`, for example 'name == \"resize\"'")
	c.Flags().BoolVar(&b.yes, "yes", false, "do not ask for confirmation, with -filter")
	acceptFilter(c, b.verb, "run")
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case c.Flags().Changed("filter"):
			return b.run(c.Context())
		case len(args) > 1:
			return b.runNamed(c.Context(), args)
		}
		return runSingle(c, args)
	}
	return c
}

// acceptFilter lets a command take its flag -filter instead of its argument.
func acceptFilter(c *cobra.Command, verb, noun string) {
	checkArgs := c.Args
	c.Args = func(c *cobra.Command, args []string) error {
		filter := c.Flags().Lookup("filter")
		switch {
		case !filter.Changed:
			return checkArgs(c, args)
		case len(args) > 0:
			return exit.Usagef("`%s` takes a %s or -filter, not both", c.CommandPath(), noun)
		case filter.Value.String() == "":
			return exit.Usagef("-filter is empty: to %s all %ss, use -filter true", verb, noun)
		}
		return nil
	}
}

// run changes the runs that match when it starts. Runs that are submitted later stay as they are.
func (b *bulkChange) run(ctx context.Context) error {
	client, err := b.conn.Client()
	if err != nil {
		return err
	}
	runs, err := runPager(ctx, client, pageFlags{filter: b.filter}, nil).all(b.ui)
	if err != nil {
		return err
	}
	matched := len(runs)
	runs = slices.DeleteFunc(runs, func(r sheaf.RunStub) bool { return !b.applies(r.Status) })
	if len(runs) == 0 {
		if ok, err := b.ui.Encode(runs); ok {
			return err
		}
		if matched == 0 {
			b.ui.Hintf("no run matches %s", b.filter)
		} else {
			b.ui.Hintf("nothing to %s: all %s %s", b.verb, phrase.Count(matched, "matching run"), b.skipReason)
		}
		return nil
	}
	if !b.yes {
		slices.SortStableFunc(runs, newestFirst)
		for _, r := range runs[:min(maxListedRuns, len(runs))] {
			fmt.Fprintf(b.ui.Stderr, "%s  %s  %s\n", r.ID, output.RunStatus(r), output.PartitionCounts(r.Partitions))
		}
		if more := len(runs) - maxListedRuns; more > 0 {
			fmt.Fprintf(b.ui.Stderr, "and %d more\n", more)
		}
		if err := b.ui.Confirm(fmt.Sprintf("%s %s%s?", b.verb, phrase.Count(len(runs), "run"), b.consequence)); err != nil {
			return err
		}
	}
	return b.apply(ctx, client, runs)
}

// runNamed changes the runs with these IDs or names.
func (b *bulkChange) runNamed(ctx context.Context, names []string) error {
	var runs []sheaf.RunStub
	for _, name := range names {
		if name == "last" { // it may be in another region or namespace than the others
			return exit.Usagef("last cannot be combined with other runs\n%s it with a command of its own", b.verb)
		}
		if err := sheaf.CheckName("run", name); err != nil {
			return err
		}
		runs = append(runs, sheaf.RunStub{ID: sheaf.RunID(name)})
	}
	client, err := b.conn.Client()
	if err != nil {
		return err
	}
	return b.apply(ctx, client, runs)
}

// apply changes runs, and prints those that it has changed.
func (b *bulkChange) apply(ctx context.Context, client *api.Client, runs []sheaf.RunStub) error {
	changed, errs := b.changeAll(ctx, client, runs)
	if ok, err := b.ui.Encode(changed, output.RunIDs(changed)...); ok {
		return errors.Join(err, errs)
	}
	b.ui.Printf("%s %s\n", phrase.Count(len(changed), "run"), b.pastTense)
	return errs
}

// changeAll changes runs concurrently. It continues after a failure, and returns the changed runs in their order.
func (b *bulkChange) changeAll(ctx context.Context, client *api.Client, runs []sheaf.RunStub) ([]sheaf.RunStub, error) {
	var mu sync.Mutex
	var errs []error
	results := make([]*sheaf.RunStub, len(runs))
	var g errgroup.Group
	g.SetLimit(maxConcurrentChanges)
	for i, r := range runs {
		g.Go(func() error {
			updated, err := b.change(ctx, client, r)
			deletedSinceListing := b.filter != "" && sheaf.ClassOf(err) == sheaf.NotFound
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				results[i] = &updated
			case ctx.Err() == nil && !deletedSinceListing:
				errs = append(errs, fmt.Errorf("%s: %w", r.ID, err))
			}
			return nil
		})
	}
	_ = g.Wait() // failures are in errs
	changed := []sheaf.RunStub{}
	for _, r := range results {
		if r != nil {
			changed = append(changed, *r)
		}
	}
	if len(errs) > 0 {
		return changed, sheaf.ClassOf(errs[0]).Errorf("%s could not be %s", phrase.Count(len(errs), "run"), b.pastTense).
			WithCause(errors.Join(errs...))
	}
	return changed, ctx.Err()
}
