package via

import (
	"context"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// run is `agent run`.
func (c *command) run() error {
	r, err := newRequest(c.ui, c.cobra, c.line)
	if err != nil {
		return err
	}
	if err := checkDir(c.dir); err != nil {
		return err
	}
	s := newSyncer(c, r.selection(c.interrupted, c.line))
	s.above, s.done, s.byTime = r.above, r.done, r.byTime
	run, err := c.begin(s, r)
	if err != nil {
		return err
	}
	f := newFollower(c, s, run, true)
	if r.detach {
		if err := f.follow(true); err != nil {
			return err
		}
		if f.run.Status != nil && c.interrupted.Err() == nil {
			return c.detach(s, f.run)
		}
	}
	return f.finish()
}

// begin updates the mirror and starts a command, unless the host has a run of it to show.
func (c *command) begin(s *syncer, r request) (run host.Run, err error) {
	unlock, err := s.lock(c.interrupted)
	if err != nil {
		return run, err
	}
	defer unlock()
	s.startListing()
	p := &preparation{command: c, syncer: s, request: r}
	var existing *host.Run
	err = c.do(c.interrupted, func() (err error) {
		existing, err = p.execute()
		return err
	})
	if err != nil {
		return run, err
	}
	if existing != nil {
		return *existing, nil
	}
	start := host.Command{ID: newID(), Key: r.key, Values: r.values, Args: r.args, Out: r.out, Rules: s.own.Rules,
		Absent: p.absent, Withheld: p.unsent, Variables: r.unsent, LacksItems: p.lacksItems,
		Program: c.ui.Program, OnTerminal: output.IsTerminal(c.ui.Stderr)}
	// After Ctrl-C it would be unknown whether the command has started.
	return host.Run{ID: start.ID, Out: r.out}, c.do(context.Background(), func() error { return c.client.Start(start, r.env, r.stdin) })
}

func isUnderWay(run host.Run) bool { return run.End == nil }

func isUnsettled(run host.Run) bool { return run.End != nil && !run.IsSettled }

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}

func names(actions []mirror.Action) (list phrase.Examples) {
	for _, a := range actions {
		list.Add(a.Path)
	}
	return list
}

// detach prints the ID of a run.
func (c *command) detach(s *syncer, run host.Run) error {
	ok, err := c.ui.Encode(run.Status, string(run.Status.ID))
	if !ok {
		c.ui.Println(phrase.Escape(string(run.Status.ID)))
		c.ui.Progressf("to follow it, and to fetch its files: %s", c.jobCommand("attach", run))
	}
	if err != nil {
		return err
	}
	return s.outcome()
}

// attach is `agent job attach`.
func (c *command) attach() error {
	var runs []host.Run
	err := c.do(c.interrupted, func() (err error) {
		runs, err = c.client.Runs()
		return err
	})
	if err != nil {
		return err
	}
	name := c.cobra.Flags().Arg(0)
	i := findRun(runs, name)
	if i < 0 {
		return sheaf.NotFound.Errorf("this directory has no run %q on %s", name, c.hostName()).
			WithHint("use the directory and the value of -via with which you have started it")
	}
	named := mirror.Selection{With: runs[i].With, Out: strings.TrimSuffix(runs[i].Out, "/")}
	return newFollower(c, newSyncer(c, named), runs[i], false).finish()
}

// findRun returns the index of the command with a run, or -1. A command that has ended without one, as after -dry-run, is found only if
// the mirror has no other.
func findRun(runs []host.Run, name string) int {
	i := slices.IndexFunc(runs, func(run host.Run) bool {
		if name == localrun.Here {
			return run.Status != nil || isUnderWay(run)
		}
		return name != "" && run.Status != nil && strings.HasPrefix(string(run.Status.ID), name)
	})
	if i < 0 && name == localrun.Here && len(runs) > 0 {
		return 0
	}
	return i
}

// query is any other command of `agent job`. It runs like `agent run`, so that it too gets the login shell and outlasts a break.
func (c *command) query() error {
	start := host.Command{ID: newID(), Args: c.line.without(binaryFlag).words(), IsQuery: true,
		Program: c.ui.Program, OnTerminal: output.IsTerminal(c.ui.Stderr)}
	if err := c.do(c.interrupted, func() error { return c.client.Start(start, nil, nil) }); err != nil {
		return err
	}
	f := newFollower(c, nil, host.Run{ID: start.ID}, true)
	if err := f.follow(false); err != nil {
		return err
	}
	_ = c.client.Settle([]string{start.ID}) // otherwise its record is pruned
	if verb := c.cobra.Name(); verb == "wait" || verb == "stop" {
		c.hintFetch()
	}
	if f.isUnread {
		return nil
	}
	return f.outcome()
}

// hintFetch says how to get the files of the run that a query has seen end.
func (c *command) hintFetch() {
	runs, _ := c.client.Runs() // then there is no hint
	if i := findRun(runs, c.cobra.Flags().Arg(0)); i >= 0 && !runs[i].IsSettled && runs[i].Status != nil && !runs[i].Status.IsRunning() {
		c.ui.Hintf("to fetch its files: %s", c.jobCommand("attach", runs[i]))
	}
}
