package via

import (
	"fmt"
	"path"
	"slices"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/deliver"
)

// preparation brings the mirror up to date for a command. It is executed again after a new login.
type preparation struct {
	*command
	syncer  *syncer
	request request

	first      mirror.Listing // of this side, from before the command has printed anything
	absent     []string       // as in [host.Command]
	lacksItems bool           // likewise
	unsent     []string       // its Withheld
}

// execute fetches what ended runs have left. Then it returns the run that the command repeats, or else sends the user's edits.
func (p *preparation) execute() (*host.Run, error) {
	state, runs, err := p.fetchEnded()
	if err != nil {
		return nil, err
	}
	underWay, unsettled := filter(runs, isUnderWay), filter(runs, isUnsettled)
	edits, upkeep := state.Push()
	isSame := func(run host.Run) bool { return run.Key == p.request.key }
	if i := slices.IndexFunc(underWay, isSame); i >= 0 {
		return &underWay[i], p.join(underWay[i], state, edits)
	}
	if i := slices.IndexFunc(unsettled, isSame); i >= 0 && p.replays(unsettled[i], edits) {
		return &unsettled[i], nil
	}
	if err := p.syncer.settle(unsettled); err != nil {
		return nil, err
	}
	if len(underWay) > 0 {
		if edits, err = p.selectEdits(state, edits, underWay[0]); err != nil {
			return nil, err
		}
		upkeep = p.postponeVanished(upkeep)
	}
	isRemoval := func(a mirror.Action) bool { return a.Op == mirror.RemoveThere } // they come first: the host may be full
	plan := slices.Concat(filter(edits, isRemoval), upkeep, slices.DeleteFunc(edits, isRemoval))
	if err := p.syncer.push(state, plan); err != nil {
		return nil, err
	}
	p.unsent = state.own.Unsent(state.State)
	incomplete := state.own.WithinItems(p.unsent)
	p.ui.Warn(incomplete.AppendTo(nil, "not sending %s with their items, because they look like secrets\n"+
		"to send one, add -with PATH; if tasks do not need it, list it in .sheafignore")...)
	p.ui.Warn(deliver.Reminders(".")...)
	return nil, p.checkItems(state)
}

// fetchEnded returns the state of both sides after a pull, and the runs as they were before that.
func (p *preparation) fetchEnded() (comparison, []host.Run, error) {
	request := host.ListRequest{Require: p.request.absolute}
	state, err := p.syncer.compare(request)
	if err != nil {
		return state, nil, err
	}
	if p.first == nil {
		p.first = state.Here
	}
	runs, plan := state.host.Runs, state.Pull()
	if len(plan) == 0 || slices.ContainsFunc(runs, isUnderWay) && !slices.ContainsFunc(runs, isUnsettled) {
		return state, runs, nil
	}
	if err := p.syncer.pull(state, plan); err != nil {
		return state, nil, err
	}
	state, err = p.syncer.compare(request)
	return state, runs, err
}

// join precedes the following of a run of this command that is under way.
func (p *preparation) join(run host.Run, state comparison, edits []mirror.Action) error {
	p.ui.Hintf("this command is already running on %s: following it", p.hostName())
	if run.Values != p.request.values {
		p.ui.Warn("the run has the earlier values of your variables\nrepeat the command when it has ended, or after Ctrl-C")
	}
	if p.request.edits == sendEdits {
		return p.syncer.push(state, p.selectSent(state, edits))
	}
	if edits = slices.DeleteFunc(edits, p.mayBeLog); len(edits) > 0 {
		p.ui.Warnf("the run does not have your edits of %s\nrepeat the command when it has ended, or after Ctrl-C", names(edits))
	}
	return nil
}

// mayBeLog reports whether an edit may be the file to which a program such as tee writes the output of this command.
func (p *preparation) mayBeLog(a mirror.Action) bool {
	before := p.first[a.Path]
	isEmpty := before.Kind == mirror.File && before.Size == 0 || a.Here.Size == 0
	return a.Op == mirror.Send && a.Here.Kind == mirror.File && isEmpty && printsToPipe(p.ui)
}

// replays reports whether an ended run of this command is shown instead of starting another, and prints why.
func (p *preparation) replays(run host.Run, edits []mirror.Action) bool {
	logs, others := filter(edits, p.mayBeLog), slices.DeleteFunc(slices.Clone(edits), p.mayBeLog)
	reason := ""
	switch {
	case len(others) > 0:
		reason = fmt.Sprintf(", because you have changed %s", names(others))
	case run.Values != p.request.values:
		reason = ", because your variables have changed"
	case run.End.IsComplete && !p.request.detach:
		p.ui.Hintf("this command has ended on %s in the meantime: showing that run", p.hostName())
		if len(logs) > 0 {
			p.ui.Notef("empty files do not count as edits while the output goes to a pipe: %s", names(logs))
		}
		return true
	}
	p.ui.Notef("the earlier run of this command on %s %s, and its files were fetched; starting another%s", p.hostName(),
		describeEnd(run), reason)
	return false
}

func describeEnd(run host.Run) string {
	outcome := fmt.Sprintf("exited with code %d", run.End.ExitCode)
	if run.End.IsLost {
		outcome = "has vanished"
	}
	if run.Status != nil && run.Status.Partitions.Total > 0 {
		outcome += " (" + output.PartitionCounts(run.Status.Partitions) + ")"
	}
	return outcome
}

// selectEdits returns the edits to send while another run is under way. Nobody knows what that will read, so the user decides.
func (p *preparation) selectEdits(state comparison, edits []mirror.Action, other host.Run) ([]mirror.Action, error) {
	replaced := filter(edits, state.Alters)
	switch {
	case len(replaced) == 0:
		return edits, nil
	case p.request.edits == sendEdits:
		return p.selectSent(state, edits), nil
	case p.request.edits == skipEdits:
		p.ui.Notef("running with the versions that %s has of %s", p.hostName(), names(replaced))
		return without(edits, func(a mirror.Action) bool { return a.There.Kind != mirror.Absent || state.Alters(a) }), nil
	}
	return nil, exit.Usagef("another command is running on %s, and this one would replace or remove %s there\n"+
		"wait for it: %s\nor stop it: %s\nor add -edits send to replace the files under it, or -edits skip to use the host's versions",
		p.hostName(), names(replaced), p.jobCommand("attach", other), p.jobCommand("stop", other))
}

// selectSent returns the edits that -edits send applies, and names the files.
func (p *preparation) selectSent(state comparison, edits []mirror.Action) []mirror.Action {
	isDeletion := func(a mirror.Action) bool { return a.Op != mirror.Send || a.There.Kind == mirror.Dir }
	isBusy := func(a mirror.Action) bool { return !isDeletion(a) && state.IsBusyThere(a.Path) }
	sent := without(edits, func(a mirror.Action) bool { return isDeletion(a) || isBusy(a) })
	if replaced := filter(sent, state.Alters); len(replaced) > 0 {
		p.ui.Notef("replacing %s on %s, where a command is running", names(replaced), p.hostName())
	}
	if deleted := filter(edits, isDeletion); len(deleted) > 0 {
		p.ui.Notef("not deleting %s on %s while a command is running there", names(deleted), p.hostName())
	}
	if busy := filter(edits, isBusy); len(busy) > 0 {
		p.ui.Warnf("not sending %s, which the run on %s is changing too\nrepeat the command when that has ended", names(busy), p.hostName())
	}
	return sent
}

// without leaves out some edits, and those below them. A directory is sent before its content.
func without(edits []mirror.Action, isLeftOut func(mirror.Action) bool) []mirror.Action {
	leftOut := map[string]bool{}
	return filter(edits, func(a mirror.Action) bool {
		leftOut[a.Path] = isLeftOut(a) || leftOut[path.Dir(a.Path)]
		return !leftOut[a.Path]
	})
}

// postponeVanished returns upkeep without the files that have vanished on the host: a run that is under way may have removed them.
func (p *preparation) postponeVanished(upkeep []mirror.Action) (notes []mirror.Action) {
	p.absent = nil
	for _, a := range upkeep {
		if a.Op == mirror.Note {
			notes = append(notes, a)
		} else {
			p.absent = append(p.absent, a.Path)
		}
	}
	return notes
}
