// Package upstream opens the inputs of a downstream partition: the outputs of the upstream partitions that its shard names.
package upstream

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

// ErrDropped is the error for a partition whose input a filter has left empty.
var ErrDropped = errors.New("an earlier stage has dropped the sample")

// Shard returns what to stage of the shard of a job with samples. It has one atom for each mount of from, and none that only keeps a row
// from being empty.
func Shard(job *sheaf.Job, s sheaf.Shard) sheaf.Shard {
	var atoms []sheaf.Atom
	for _, a := range s.Atoms() {
		if a.Input != "" && !job.Split.IsFrom(a.Input) {
			atoms = append(atoms, *a)
		}
	}
	for _, in := range job.MountedInputs() {
		if job.Split.IsFrom(in.Name) {
			atoms = append(atoms, sheaf.Atom{Path: in.Mount, Input: in.Name, Dir: true})
		}
	}
	s.Data = []sheaf.Datum{{Key: s.Key, Atoms: atoms}}
	return s
}

// Open returns the mounted inputs of a partition. inputs has the sources of its run. With [ErrDropped] it returns them too. Nothing of this
// may be kept for another attempt, because an upstream partition may have run again by then.
func Open(ctx context.Context, job *sheaf.Job, s *sheaf.Shard, inputs []stage.Input, from source.Config) (opened []stage.Input, err error) {
	for _, mounted := range job.MountedInputs() {
		in := inputs[slices.IndexFunc(inputs, func(in stage.Input) bool { return in.Name == mounted.Name })]
		if job.Split.IsFrom(in.Name) {
			var openErr error
			if in.Source, openErr = openMount(ctx, job, s, in.Mount, from); errors.Is(openErr, ErrDropped) {
				err = openErr
			} else if openErr != nil {
				return nil, fmt.Errorf("input %q: %w", in.Name, openErr)
			}
		}
		opened = append(opened, in)
	}
	return opened, err
}

// emptySource has no files.
type emptySource struct{ source.NotLocal }

// List lists no entries.
func (emptySource) List(context.Context, source.Scope, func([]sheaf.Entry) error) error { return nil }

// openMount opens the members of the inputs of a from that have one mount.
func openMount(ctx context.Context, job *sheaf.Job, s *sheaf.Shard, mount string, from source.Config) (stage.Source, error) {
	var members []source.Member
	var ifEmpty error // of the mount
	allowsEmpty := false
	for _, in := range job.FromInputs() {
		if in.Mount == mount {
			allowsEmpty = allowsEmpty || in.AllowEmpty
			if ifEmpty = ErrDropped; !slices.Contains(job.Split.From.Filtered, in.Name) {
				ifEmpty = emptyError(job)
			}
			members = appendMembers(members, job, s, in)
		}
	}
	var src stage.Source = emptySource{}
	isEmpty := true
	if members != nil {
		union := from.Members(members)
		err := union.List(ctx, source.Scope{}, func(entries []sheaf.Entry) error {
			isEmpty = isEmpty && len(entries) == 0
			return nil
		})
		if src = union; err != nil {
			return nil, err
		}
	}
	switch {
	case !isEmpty || allowsEmpty:
		return src, nil
	case members != nil: // each that is no filter's would have failed the listing
		return src, ErrDropped
	}
	return src, ifEmpty
}

// appendMembers appends the members that a shard has in an input.
func appendMembers(members []source.Member, job *sheaf.Job, s *sheaf.Shard, in sheaf.Input) []source.Member {
	m := source.Member{URL: in.Source, Partition: s.Index}
	if !in.AllowEmpty && !slices.Contains(job.Split.From.Filtered, in.Name) {
		m.IfEmpty = emptyError(job)
	}
	if !job.IsLinked() {
		return append(members, m)
	}
	if job.Split.Glob != "" {
		if m.Only = sheaf.RowValues(s.Key)[slices.Index(job.Split.Columns(), sheaf.PartColumn)]; m.Only == "" {
			return members
		}
	}
	for _, d := range s.Data { // all members have one path, so Atoms would return only the first
		for _, a := range d.Atoms {
			if member, ok := shard.ParseMember(a.Identity); ok && a.Input == in.Name {
				m.Partition, m.Prefix = member.Partition, member.Prefix
				members = append(members, m)
			}
		}
	}
	return members
}

func emptyError(job *sheaf.Job) error {
	problem := "a partition of the job before has written no file to it"
	if job.Split.Glob != "" {
		problem = fmt.Sprintf("the partition of the job before has written nothing that matches %q", job.Split.Glob)
	}
	return sheaf.Invalid.New(problem).
		WithHint("set allow_empty = true in that job's output to pass over such partitions, or in this input to run them")
}
