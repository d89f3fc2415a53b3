package checkout

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

// maxWarnings limits the changed files that are named.
const maxWarnings = 20

// stager stages a shard even if some of its files have changed, and reports them.
type stager struct {
	inputs    []stage.Input
	dir       string
	submitted time.Time
	warnings  []string
}

func (s *stager) stage(ctx context.Context, job *sheaf.Job, all sheaf.Shard) ([]stage.Mount, error) {
	var atoms []sheaf.Atom
	for _, a := range all.Atoms() {
		if a.Input != "" || hasShardFile(job) { // otherwise it is the placeholder of a row
			atoms = append(atoms, *a)
		}
	}
	tree, err := s.stageAtoms(ctx, atoms)
	if isChanged(err) {
		var current []sheaf.Atom
		if current, err = s.refresh(ctx, atoms); err == nil {
			tree, err = s.stageAtoms(ctx, current)
		}
	}
	if err != nil {
		return nil, err
	}
	for _, m := range tree.Mounts {
		isUnlisted := func(a sheaf.Atom) bool { return a.Path == m.Target && a.Identity == "" && !job.Split.IsFrom(a.Input) }
		if slices.ContainsFunc(atoms, isUnlisted) {
			s.warnIfNewer(m)
		}
	}
	return tree.Mounts, nil
}

func isChanged(err error) bool {
	return err != nil && (sheaf.ClassOf(err) == sheaf.Conflict || sheaf.ClassOf(err) == sheaf.NotFound)
}

func (s *stager) stageAtoms(ctx context.Context, atoms []sheaf.Atom) (*stage.Tree, error) {
	var sh sheaf.Shard
	if len(atoms) > 0 {
		sh.Data = []sheaf.Datum{{Atoms: atoms}}
	}
	return (&stage.Stager{Links: true}).Stage(ctx, s.dir, sh, s.inputs)
}

// probe stages one atom and removes it again.
func (s *stager) probe(ctx context.Context, a sheaf.Atom) error {
	tree, err := s.stageAtoms(ctx, []sheaf.Atom{a})
	if err != nil {
		return err
	}
	return tree.Remove()
}

// refresh returns the atoms without the identities of those that changed, and without those that cannot be read any more.
func (s *stager) refresh(ctx context.Context, atoms []sheaf.Atom) (current []sheaf.Atom, err error) {
	for _, a := range atoms {
		err := s.probe(ctx, a)
		if err == nil {
			current = append(current, a)
			continue
		}
		if !isChanged(err) {
			return nil, err
		}
		outcome := "it is gone, and missing from the checkout"
		isPiece := sheaf.IsPiece(a.Identity)
		a.Identity = ""
		if isPiece { // its offsets mean nothing in the new file
			outcome = "it cannot be cut from its file again, and is missing from the checkout"
		} else if s.probe(ctx, a) == nil {
			outcome = "the checkout has its current content"
			current = append(current, a)
		}
		s.warnings = append(s.warnings, fmt.Sprintf("%q changed since the split: %s", a.Path, outcome))
	}
	return current, ctx.Err()
}

// warnIfNewer reports the files of an input that were modified after the submission. It is for inputs that no split has listed.
func (s *stager) warnIfNewer(m stage.Mount) {
	i := slices.IndexFunc(s.inputs, func(in stage.Input) bool { return in.Mount == m.Target })
	if _, remote := s.inputs[i].Source.(stage.Fetcher); remote {
		s.warnings = append(s.warnings, fmt.Sprintf("input %q has its current content: the run did not record its files", s.inputs[i].Name))
		return
	}
	_ = filepath.WalkDir(m.Host, func(file string, d fs.DirEntry, err error) error { // writing the archive reports errors
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil && !d.IsDir() && info.ModTime().After(s.submitted) {
			s.warnings = append(s.warnings, fmt.Sprintf("%q changed since the run began: the checkout has its current content",
				path.Join(m.Target, file[len(m.Host):])))
		}
		return nil
	})
}

func (s *stager) allWarnings() []string {
	if more := len(s.warnings) - maxWarnings; more > 0 {
		return append(s.warnings[:maxWarnings], fmt.Sprintf("%d more inputs changed", more))
	}
	return s.warnings
}
