package via

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/move"
)

const (
	// conflictsDir has the host's versions of the files that have changed on both sides.
	conflictsDir = workdir.ReservedPrefix + "conflicts"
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
	s.ui.Warn(p.keeper.report()...)
	for _, a := range p.conflicts {
		s.reported[a.Path] = true
	}
	if len(p.conflicts) > 0 {
		s.ui.Warnf("changed both here and on %s: %s\nyour versions stay, and those of the host are in %s", s.command.hostName(),
			names(p.conflicts), p.savedIn)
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
	plan := filter(state.Pull(), func(a mirror.Action) bool {
		return a.Op != mirror.Conflict && isStable(a.Path) && !mustKeep(a, there.Removals)
	})
	return there.Listing, took, newPuller(s.command, state).execute(plan)
}

// puller executes one plan.
type puller struct {
	client   *host.Client
	dir      string
	tree     *mirror.Tree
	partials mirror.Partials
	meter    func(verb string, total int64) func(bytes int) // may be nil
	isEarly  bool                                           // a run is under way

	savedIn string       // the directory of this plan's conflicts, once it has one
	saved   *mirror.Tree // of that

	keeper    *keeper
	pruned    int
	conflicts []mirror.Action
	failures  []mirror.PathError
}

func newPuller(c *command, state comparison) *puller {
	return &puller{client: c.client, dir: c.dir, tree: mirror.NewTree(c.dir, state.Here), partials: state.own.Partials,
		isEarly: slices.ContainsFunc(state.host.Runs, isUnderWay),
		keeper:  &keeper{removals: state.host.Removals, dirs: map[string]*move.Aside{}}}
}

func (p *puller) execute(plan []mirror.Action) error {
	if err := p.acceptEqual(plan); err != nil {
		return err
	}
	plan = p.keeper.keptLast(plan)
	var parts []mirror.Part
	var bytes int64
	for _, a := range plan {
		if hasContent(a) {
			part := mirror.Part{Path: a.Path, Source: a.There}
			if a.Op == mirror.Fetch {
				part.Offset = p.partials.Take(a.Path, a.There)
			}
			parts, bytes = append(parts, part), bytes+a.There.Size-part.Offset
		}
	}
	for obsolete := range p.partials {
		p.tree.Discard(obsolete)
	}
	if len(plan) == 0 {
		return nil
	}
	files, done, err := p.client.Get(parts)
	if err != nil {
		return err
	}
	defer done()
	if p.meter != nil {
		files.OnContent = p.meter("fetched", bytes)
	}
	_, err = p.client.Apply(func(records *mirror.Stream) error {
		for _, a := range plan {
			if err := p.executeAndRecord(a, files, records); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

func hasContent(a mirror.Action) bool {
	return (a.Op == mirror.Fetch || a.Op == mirror.Conflict) && a.There.Kind == mirror.File
}

// acceptEqual turns the conflicts between equal files into notes. They follow a lost record, or the same edit on both sides. Nor is a
// file displaced by one with its content.
func (p *puller) acceptEqual(plan []mirror.Action) error {
	var paths []string
	for _, a := range plan {
		_, isDisplaced := p.keeper.removals.Displaced[a.Path]
		if (a.Op == mirror.Conflict || isDisplaced) && hasContent(a) && a.Here.Kind == mirror.File && a.Here.Size == a.There.Size {
			paths = append(paths, a.Path)
		}
	}
	if len(paths) == 0 {
		return nil
	}
	own := p.tree.Digests(paths)
	digests, err := p.client.Digests(paths)
	for i, a := range plan {
		digest := digests[a.Path]
		if digest != (mirror.Digest{}) && hasContent(a) && a.Here.Kind == mirror.File && digest == own[a.Path] {
			plan[i].Op, plan[i].Digest, plan[i].IsEarly = mirror.Note, digest, p.isEarly
		}
	}
	return err
}

func (p *puller) executeAndRecord(a mirror.Action, files, records *mirror.Stream) error {
	record, err := p.executeAction(a, files)
	if failure, ok := errors.AsType[*mirror.PathError](err); ok {
		p.failures = append(p.failures, *failure)
		return nil
	}
	if errors.Is(err, mirror.ErrVanished) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(records.Encode(mirror.Action{Op: mirror.Note, Path: a.Path, Record: record}), records.Flush())
}

// executeAction returns the record of a path after an action.
func (p *puller) executeAction(a mirror.Action, files *mirror.Stream) (r mirror.Record, err error) {
	isKept := mustKeep(a, p.keeper.removals)
	var keepErr error
	if isKept && p.tree.Has(a.Path, a.Here) { // otherwise the action leaves it alone
		keepErr = p.keeper.keep(a)
	}
	if keepErr != nil {
		if hasContent(a) {
			err = files.Skip()
		}
		return r, cmp.Or(err, keepErr)
	}
	switch a.Op {
	case mirror.RemoveHere:
		if r.Here, err = p.tree.Remove(a.Path, a.Here); r.Here.Kind == mirror.Absent && a.Here.Kind != mirror.Dir && !isKept {
			p.pruned++
		}
		return r, err
	case mirror.Fetch:
		got, err := fetch(p.tree, a, a.Here, files)
		return mirror.Record{Here: got.Written, There: got.Source, Digest: got.Digest, Fetched: true, IsEarly: p.isEarly &&
			hasContent(a)}, err
	case mirror.Conflict:
		if err := p.createConflictsDir(); err != nil {
			return r, err
		}
		got, err := fetch(p.saved, a, mirror.Stat{}, files)
		if a.There = got.Source; err == nil {
			p.conflicts = append(p.conflicts, a)
		}
		return a.Resolved(), err
	default:
		return a.Record, nil
	}
}

// fetch writes the host's version of a path to a tree.
func fetch(tree *mirror.Tree, a mirror.Action, expected mirror.Stat, files *mirror.Stream) (mirror.Arrival, error) {
	if hasContent(a) {
		receipt, err := tree.Receive(files, a.Path, expected)
		if err != nil {
			return mirror.Arrival{}, err
		}
		return receipt()
	}
	written, err := tree.Create(a.Path, a.There, expected)
	return mirror.Arrival{Source: a.There, Written: written}, err
}

// createConflictsDir creates an empty directory, so that no version replaces that of an earlier conflict.
func (p *puller) createConflictsDir() error {
	for n := 1; p.saved == nil; n++ {
		if p.savedIn = conflictsDir; n > 1 {
			p.savedIn = filepath.Join(conflictsDir, strconv.Itoa(n))
		}
		name := filepath.Join(p.dir, p.savedIn)
		if err := os.Mkdir(name, 0o777); err == nil {
			p.saved = mirror.NewTree(name, mirror.Listing{})
		} else if !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}
