package uptodate

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// maxExistenceChecks is how many objects are checked concurrently.
const maxExistenceChecks = 32

// pruner removes the outputs that a run from nothing would not write. With DryRun it names them instead.
type pruner struct {
	run      *run
	names    []string            // of the outputs to remove
	unlisted map[string][]string // those names by their items, if these are objects that the listing lacks
	mayExist func(item string) bool

	vanished  *deps.Vanished  // nil until it is needed
	doubtful  map[string]bool // the names that move aside instead
	doubtsAll bool            // that are added from now on
}

func newPruner(r *run) *pruner {
	check := sync.OnceValue(r.plan.newExistenceCheck) // most runs prune nothing
	return &pruner{run: r, unlisted: map[string][]string{}, doubtful: map[string]bool{},
		mayExist: func(item string) bool { return check()(item) }}
}

// add selects the output of a success with an index, if it is as its task left it, in one of some runs. It reports
// whether it did.
func (p *pruner) add(s *journal.TaskRecord, i int, version uint64, runs []journal.Period) bool {
	out, name := p.run.out, s.Outputs[i]
	if version == 0 || out.version(name) != version || !out.isFromRuns(name, runs) {
		return false
	}
	if digest := s.Digest(i); digest != 0 && !isLink(out.label(name)) && digestOutput(out, name) != digest {
		return false
	}
	p.names = append(p.names, name)
	isOfStdin := p.run.plan.hasPieces() && p.run.plan.Items > 0 && strings.HasPrefix(p.run.plan.Name(0), "stdin.") // that data is gone
	if p.doubtsAll || isOfStdin || s.OnlyCopies || p.run.opts.OnlyCopies.Has(name) || p.mayBeMovedItem(s, out.label(name)) {
		p.doubtful[name] = true
	}
	for _, m := range s.Members {
		if p.run.plan.Objects && !p.mayExist(m.Name) {
			p.unlisted[m.Name] = append(p.unlisted[m.Name], name)
		}
	}
	return true
}

// mayBeMovedItem reports whether only its content shows that a file is a task's output, although a vanished item may have had the same.
// In a copy of a project, every file has another inode.
func (p *pruner) mayBeMovedItem(s *journal.TaskRecord, path string) bool {
	info, err := stamp.Lstat(path)
	switch {
	case err != nil || !deps.IsCopy(info):
		return false
	case deps.HasOtherInode(info) && !stamp.Contents().IsPortable, p.run.mayHideEdit(path):
		return true
	}
	if p.vanished == nil {
		p.vanished = stamp.Contents().FindVanished()
	}
	isUnknown := func(m *journal.Member) bool { return runpath.IsGone(m.Name) && !p.vanished.Knows(m.Name) }
	return p.vanished.HadBytesOf(path) || p.run.plan.Files && (len(s.Members) == 0 || s.AnyMember(isUnknown))
}

// setDoubtfulAside deselects and returns those that it cannot move.
func (p *pruner) setDoubtfulAside() (kept []string) {
	kept = slices.DeleteFunc(slices.Clone(p.names), func(name string) bool { return !p.doubtful[name] })
	if files, isDir := p.run.out.(outputFiles); isDir {
		var moved []string
		moved, kept = files.removeFiles(kept, deliver.Pruned)
		for _, name := range moved {
			p.run.opts.OnlyCopies.Remove(name)
		}
	}
	stays := map[string]bool{}
	for _, name := range kept {
		stays[name] = true
	}
	p.names = slices.DeleteFunc(p.names, func(name string) bool { return stays[name] })
	return kept
}

func isLink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}

// keepUnconfirmed deselects the outputs of the unlisted objects, unless the service confirms that those are gone.
func (p *pruner) keepUnconfirmed() {
	items := slices.Sorted(maps.Keys(p.unlisted))
	errs := make([]error, len(items))
	var checks errgroup.Group
	checks.SetLimit(maxExistenceChecks)
	for i, item := range items {
		checks.Go(func() error {
			errs[i] = p.run.plan.CheckGone(item)
			return errs[i]
		})
	}
	if checks.Wait() == nil {
		return
	}
	var unconfirmed examples
	kept := map[string]bool{}
	for i, item := range items {
		if errs[i] == nil {
			continue
		}
		unconfirmed.add(item)
		for _, name := range p.unlisted[item] {
			kept[name] = true
		}
	}
	p.names = slices.DeleteFunc(p.names, func(name string) bool { return kept[name] })
	reason := strings.ReplaceAll(phrase.WithHint(cmp.Or(errs...)), "%", "%%")
	p.run.opts.warnAll(unconfirmed.appendTo(nil, "-prune keeps the outputs of %s that the listing lacks\n"+reason, "object"))
}

// remove removes the selected outputs, and returns those that it could not.
func (p *pruner) remove() (kept []string) {
	p.keepUnconfirmed()
	if p.run.opts.DryRun {
		for _, name := range p.names {
			if p.doubtful[name] {
				p.run.opts.Notify("-prune would move aside " + p.run.out.label(name))
			} else {
				p.run.opts.Notify("-prune would remove " + p.run.out.label(name))
			}
		}
		return nil
	}
	unmoved := p.setDoubtfulAside()
	kept, err := p.run.out.remove(p.names)
	if err != nil {
		p.run.pruneErr = fmt.Errorf("remove former outputs: %s", phrase.WithHint(err))
	}
	switch removed := len(p.names) + len(unmoved) - len(p.doubtful) - len(kept); {
	case removed == 0, p.run.opts.Quiet:
	case p.run.opts.Prune:
		p.run.opts.Notify("-prune removed " + phrase.Count(removed, "file"))
	default:
		p.run.opts.Notify("removed " + phrase.Count(removed, "former output") + " that repeated items no longer write")
	}
	return append(kept, unmoved...)
}

// previewPrune names what -prune would remove, as far as that is known before any task has run.
func (o *outputSet) previewPrune() {
	if !o.run.opts.Prune {
		return
	}
	var h journal.History
	_ = h.Load(o.run.dir) // Open has reported what is corrupt
	defer h.Close()
	p := newPruner(o.run)
	for _, s := range o.unlisted {
		if !s.AnyMember(o.run.plan.leavesOut) {
			o.pruneOutputs(s, h.Runs, p)
		}
	}
	o.pruneRelated(&h, p)
	p.remove()
	if o.hasRepeats {
		o.run.opts.Notify("-prune may remove more: the outputs that repeated tasks no longer write")
	}
}

func (o *outputSet) pruneOutputs(s *journal.TaskRecord, runs []journal.Period, p *pruner) {
	if !slices.ContainsFunc(s.Outputs, o.isLeftover) { // their versions may cost reading them
		return
	}
	for i, version := range outputVersions(o.run.out, s) {
		if name := s.Outputs[i]; o.isLeftover(name) && !o.isStillNeeded(s, name) && p.add(s, i, version, runs) {
			o.add(name) // so that it is handled once
		}
	}
}
