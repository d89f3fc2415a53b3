package via

import (
	"context"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/localrun"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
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
	s := newSyncer(c, r.with)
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
			return c.detach(s, f.run, run.End != nil)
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
	var existing *host.Run
	err = c.do(c.interrupted, func() (err error) {
		existing, err = c.prepare(s, r)
		return err
	})
	if err != nil {
		return run, err
	}
	if existing != nil {
		return *existing, nil
	}
	start := host.Command{ID: newID(), Key: r.key, Values: r.values, Args: r.args, Out: r.out, Rules: s.own.Rules,
		Program: c.ui.Program, OnTerminal: output.IsTerminal(c.ui.Stderr)}
	// After Ctrl-C it would be unknown whether the command has started.
	return host.Run{ID: start.ID, Out: r.out}, c.do(context.Background(), func() error { return c.client.Start(start, r.env, r.stdin) })
}

// prepare fetches what ended runs have left. Then it returns the run that this command repeats, or else sends the user's edits.
func (c *command) prepare(s *syncer, r request) (*host.Run, error) {
	request := host.ListRequest{Require: r.absolute}
	state, err := s.compare(request)
	if err != nil {
		return nil, err
	}
	runs := state.host.Runs
	underWay, unsettled := filter(runs, isUnderWay), filter(runs, isUnsettled)
	if plan := state.Pull(); len(plan) > 0 && (len(underWay) == 0 || len(unsettled) > 0) {
		if err := s.pull(state, plan); err != nil {
			return nil, err
		}
		if state, err = s.compare(request); err != nil {
			return nil, err
		}
	}
	edits, upkeep := state.Push()
	isSame := func(run host.Run) bool { return run.Key == r.key }
	if i := slices.IndexFunc(underWay, isSame); i >= 0 {
		c.ui.Hintf("this command is already running on %s: following it", c.hostName())
		if len(edits) > 0 {
			c.ui.Warnf("the run does not have your edits of %s\nrepeat the command when it has ended, or after Ctrl-C", names(edits))
		}
		if underWay[i].Values != r.values {
			c.ui.Warn("the run has the earlier values of your variables\nrepeat the command when it has ended, or after Ctrl-C")
		}
		return &underWay[i], nil
	}
	if i := slices.IndexFunc(unsettled, isSame); i >= 0 && len(edits) == 0 && unsettled[i].Values == r.values &&
		unsettled[i].End.IsComplete {
		c.ui.Hintf("this command has ended on %s in the meantime: showing that run", c.hostName())
		return &unsettled[i], nil
	}
	if err := s.settle(unsettled); err != nil {
		return nil, err
	}
	if len(underWay) == 0 {
		return nil, s.push(state, append(upkeep, edits...))
	}
	if replaced := filter(edits, mirror.Action.Replaces); len(replaced) > 0 {
		return nil, exit.Usagef("another command is running on %s, and this one would replace or remove %s there\n"+
			"wait for it: %s\nor stop it: %s", c.hostName(), names(replaced), c.jobCommand("attach", underWay[0]), c.jobCommand("stop",
			underWay[0]))
	}
	notes := filter(upkeep, func(a mirror.Action) bool { return a.Op == mirror.Note })
	return nil, s.push(state, append(notes, edits...))
}

func isUnderWay(run host.Run) bool { return run.End == nil }

func isUnsettled(run host.Run) bool { return run.End != nil && !run.IsSettled }

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}

func names(actions []mirror.Action) (list output.Examples) {
	for _, a := range actions {
		list.Add(a.Path)
	}
	return list
}

// detach prints the ID of a run. One that had ended before this command was fetched by it.
func (c *command) detach(s *syncer, run host.Run, isFetched bool) error {
	if isFetched {
		if err := c.do(c.interrupted, func() error { return s.settle([]host.Run{run}) }); err != nil {
			return err
		}
	}
	ok, err := c.ui.Encode(run.Status, string(run.Status.ID))
	if !ok {
		c.ui.Println(output.Escape(string(run.Status.ID)))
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
	i := slices.IndexFunc(runs, func(run host.Run) bool {
		return name == localrun.Here || name != "" && run.Status != nil && strings.HasPrefix(string(run.Status.ID), name)
	})
	if i < 0 {
		return sheaf.NotFound.Errorf("this directory has no run %q on %s", name, c.hostName()).
			WithHint("use the directory and the value of -via with which you have started it")
	}
	return newFollower(c, newSyncer(c, runs[i].With), runs[i], false).finish()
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
	return f.outcome()
}
