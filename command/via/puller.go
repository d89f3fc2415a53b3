package via

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/sheaf"
)

// puller executes one plan.
type puller struct {
	client   *host.Client
	tree     *mirror.Tree
	delivery *mirror.Delivery
	manifest mirror.Manifest
	removals host.Removals
	partials mirror.Partials
	meter    func(verb string, total int64) func(bytes int) // may be nil
	isEarly  bool                                           // a run is under way

	pruned    int
	conflicts []mirror.Action
	failures  []mirror.PathError
}

func newPuller(c *command, state comparison) *puller {
	tree := mirror.NewTree(c.dir, state.Here)
	tree.Closed = state.host.Closed
	return &puller{client: c.client, tree: tree, delivery: mirror.NewDelivery(tree), manifest: state.Manifest,
		removals: state.host.Removals, partials: state.own.Partials, isEarly: slices.ContainsFunc(state.host.Runs, isUnderWay)}
}

// whyKeep returns a reason if an action would take away a file here that may be the last copy, because the host no longer has it at its
// path. A file that a task has overwritten is not such a one.
func (p *puller) whyKeep(a mirror.Action) deliver.Reason {
	_, isDisplaced := p.removals.Displaced[a.Path]
	switch {
	case a.Op == mirror.RemoveHere && a.Here.Kind != mirror.Dir && (isDisplaced || !p.removals.Pruned[a.Path]):
		return deliver.Removed
	case a.Op != mirror.Fetch || a.Here.Kind != mirror.File:
		return ""
	case isDisplaced || a.There.Kind != mirror.File:
		return deliver.Removed
	case a.Here != p.manifest[a.Path].Here: // a journal that follows its database
		return deliver.Edited
	}
	return ""
}

// replacesFile reports whether an action brings a file here, or removes one.
func replacesFile(a mirror.Action) bool {
	return a.Op == mirror.Fetch && a.There.Kind == mirror.File || a.Op == mirror.RemoveHere && a.Here.Kind != mirror.Dir
}

// groupActions puts the actions for each database and its journals together.
func groupActions(plan []mirror.Action) [][]mirror.Action {
	return slices.Collect(deliver.Groups(plan, func(a mirror.Action) string {
		if replacesFile(a) {
			return a.Path
		}
		return ""
	}))
}

func (p *puller) execute(plan []mirror.Action) error {
	if err := p.acceptEqual(plan); err != nil {
		return err
	}
	// What the host has kept arrives before the outputs that have displaced it. The files here then need no second copy.
	isLate := func(a mirror.Action) bool { return hasContent(a) && p.whyKeep(a) != "" }
	late := filter(plan, isLate)
	groups := groupActions(append(slices.DeleteFunc(plan, isLate), late...))
	plan = slices.Concat(groups...)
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
		for _, group := range groups {
			if err := p.executeAndRecord(group, files, records); err != nil {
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
		_, isDisplaced := p.removals.Displaced[a.Path]
		isDisplaced = isDisplaced && sheaf.JournalOf(a.Path) == "" // it moves away with its database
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

func (p *puller) executeAndRecord(group []mirror.Action, files, records *mirror.Stream) error {
	var after []mirror.Record
	var err error
	if replacesFile(group[0]) {
		after, err = p.replaceFiles(group, files)
	} else {
		after = make([]mirror.Record, 1)
		after[0], err = p.executeOther(group[0], files)
	}
	if failure, ok := errors.AsType[*mirror.PathError](err); ok {
		p.failures = append(p.failures, *failure)
		return nil
	}
	if errors.Is(err, mirror.ErrVanished) {
		return nil
	}
	for i := 0; i < len(after) && err == nil; i++ {
		err = records.Encode(mirror.Action{Op: mirror.Note, Path: group[i].Path, Record: after[i]})
	}
	return cmp.Or(err, records.Flush())
}

// replacement keeps a displaced output within its -o, like the host does, and other files in the working directory.
func (p *puller) replacement(a mirror.Action) mirror.Replacement {
	r := mirror.Replacement{Path: a.Path, Expected: a.Here, Keep: p.whyKeep(a)}
	if out := p.removals.Displaced[a.Path]; strings.HasPrefix(a.Path, out) && strings.HasSuffix(out, "/") {
		r.KeepIn = out
	}
	return r
}

// replaceFiles executes the actions for a file and its journals, and returns their records.
func (p *puller) replaceFiles(group []mirror.Action, files *mirror.Stream) (after []mirror.Record, err error) {
	replacements := make([]mirror.Replacement, len(group))
	for i, a := range group {
		if replacements[i] = p.replacement(a); !hasContent(a) {
			continue
		}
		arrival, fetchErr := p.tree.Fetch(files, a.Path, a.Here)
		defer arrival.Discard()
		if mirror.EndsTransfer(fetchErr) {
			return nil, fetchErr
		}
		replacements[i].Arrival, err = &arrival, cmp.Or(err, fetchErr)
	}
	if err != nil {
		return nil, err
	}
	if err = p.delivery.Apply(replacements...); errors.Is(err, mirror.ErrInUse) {
		return p.saveArrivals(group, replacements)
	}
	after = make([]mirror.Record, len(group))
	for i, r := range replacements {
		if got := r.Arrival; got != nil {
			after[i] = mirror.Record{Here: got.Written, There: got.Source, Digest: got.Digest, Fetched: true, IsEarly: p.isEarly}
		} else if r.Keep == "" && err == nil {
			p.pruned++
		}
	}
	return after, err
}

// saveArrivals makes conflicts of the files that the user has changed or opened since the plan.
func (p *puller) saveArrivals(group []mirror.Action, replacements []mirror.Replacement) (after []mirror.Record, err error) {
	if p.isEarly { // only the end of the run reports conflicts
		return nil, nil
	}
	for i, a := range group {
		record := mirror.Record{Here: a.Here}
		if arrival := replacements[i].Arrival; arrival != nil {
			if err := p.delivery.SaveArrival(a.Path, arrival); err != nil {
				return nil, err
			}
			a.There = arrival.Source
			record, p.conflicts = a.Resolved(), append(p.conflicts, a)
		}
		after = append(after, record)
	}
	return after, nil
}

// executeOther returns the record of a path after an action that brings or removes no file.
func (p *puller) executeOther(a mirror.Action, files *mirror.Stream) (r mirror.Record, err error) {
	switch a.Op {
	case mirror.RemoveHere:
		r.Here, err = p.tree.Remove(a.Path, a.Here)
		return r, err
	case mirror.Fetch:
		if a.Here.Kind == mirror.File {
			if err := p.delivery.Apply(p.replacement(a)); err != nil && !errors.Is(err, mirror.ErrInUse) {
				return r, err
			}
			a.Here = mirror.Stat{} // if it is in use, Create reports that
		}
		written, err := p.tree.Create(a.Path, a.There, a.Here)
		return mirror.Record{Here: written, There: a.There, Fetched: true}, err
	case mirror.Conflict:
		if a.There, err = p.delivery.Save(a.Path, a.There, files); err == nil {
			p.conflicts = append(p.conflicts, a)
		}
		return a.Resolved(), err
	default:
		return a.Record, nil
	}
}
