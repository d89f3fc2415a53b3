package via

import (
	"context"
	"slices"
	"time"

	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// minOutPoll is the least time between two listings of -o. outPause is that time in multiples of the last listing, so that a large
	// directory keeps a login node busy for a tenth of the time.
	minOutPoll, outPause = 500 * time.Millisecond, 10
)

// pull executes a plan of [mirror.State.Pull], and reports what is unusual.
func (s *syncer) pull(state comparison, plan []mirror.Action) error {
	p := newPuller(s.command, state)
	p.meter = s.meter
	err := p.execute(plan)
	if p.pruned > 0 {
		s.ui.Notef("deleted %s here that -prune has removed", phrase.Count(p.pruned, "file"))
	}
	s.ui.Warn(p.delivery.Report()...)
	for _, a := range p.conflicts {
		s.reported[a.Path] = true
	}
	if len(p.conflicts) > 0 {
		s.ui.Warnf("changed both here and on %s: %s\nyour versions stay, and those of the host are in %s", s.command.hostName(),
			names(p.conflicts), p.delivery.SavedIn())
	}
	if i := slices.IndexFunc(p.conflicts, func(a mirror.Action) bool { return state.IsPrivate != nil && state.IsPrivate(a.Path) }); i >= 0 {
		s.ui.Notef("hidden and ignored files are not sent; if tasks need yours, add -with %s", phrase.ShellQuote(p.conflicts[i].Path))
	}
	failures := filter(p.failures, func(f mirror.PathError) bool { return !s.reported[f.Path] })
	for _, f := range failures {
		s.reported[f.Path] = true
	}
	if len(failures) > 0 {
		s.ui.Warnf("cannot fetch from %s: %s", s.command.hostName(), describe(failures))
	}
	return err
}

// pullAsTheyAppear fetches the files of a directory until ctx is done. It leaves to the end of the run what has to be reported.
func (s *syncer) pullAsTheyAppear(ctx context.Context, dir string) {
	var previous mirror.Listing
	for pause := minOutPoll; wait.Sleep(ctx, pause) == nil; {
		unlock, err := tryLock()
		if err != nil {
			continue
		}
		var took time.Duration
		previous, took, err = s.pullStable(dir, previous)
		unlock()
		if err != nil {
			return
		}
		pause = max(minOutPoll, outPause*took)
	}
}

// pullStable fetches the changes in a directory that the previous listing had too, so not the files that are being written. It returns its
// listing, and how long that took.
func (s *syncer) pullStable(dir string, previous mirror.Listing) (_ mirror.Listing, took time.Duration, err error) {
	if s.own == nil {
		if err := s.listOwn(); err != nil {
			return nil, 0, err
		}
	}
	began := time.Now()
	there, err := s.command.client.List(host.ListRequest{Rules: s.own.Rules, Within: dir, OnlyChanged: true})
	if err != nil {
		return nil, 0, err
	}
	took = time.Since(began)
	isStable := func(p string) bool { return there.Listing[p].Kind != mirror.Absent && there.Listing[p] == previous[p] }
	hasChanges := false
	for p, stat := range there.Listing {
		hasChanges = hasChanges || stat.Kind != mirror.Ignored && isStable(p)
	}
	if !hasChanges {
		return there.Listing, took, nil
	}
	own, err := mirror.List(s.command.dir, s.own.Rules, dir)
	if err != nil {
		return nil, 0, err
	}
	state := newComparison(own, there)
	state.own.Partials = nil // those of an interrupted transfer wait for the end of the run
	p := newPuller(s.command, state)
	mustWait := func(a mirror.Action) bool { return a.Op == mirror.Conflict || !isStable(a.Path) || p.whyKeep(a) != "" }
	groups := slices.DeleteFunc(groupActions(state.Pull()), func(g []mirror.Action) bool { return slices.ContainsFunc(g, mustWait) })
	return there.Listing, took, p.execute(slices.Concat(groups...))
}
