package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

// errDropped ends the staging of a partition whose input a filter has left empty.
var errDropped = errors.New("an earlier stage has dropped the sample")

// withoutPlaceholders returns the shard of a job with samples without the atoms that only keep a row from being empty.
func withoutPlaceholders(s sheaf.Shard) sheaf.Shard {
	s.Data = slices.Clone(s.Data)
	for i := range s.Data {
		s.Data[i].Atoms = slices.DeleteFunc(slices.Clone(s.Data[i].Atoms), func(a sheaf.Atom) bool { return a.Input == "" })
	}
	return s
}

// openUpstream returns the inputs of a downstream partition: those of its run, with what the same partition has written in those of from.
// Nothing of this may be kept for another attempt, because the upstream partition may have run again by then.
func openUpstream(ctx context.Context, job *sheaf.Job, partition int, inputs []stage.Input, from source.Config) ([]stage.Input, error) {
	inputs = slices.Clone(inputs)
	for i, in := range job.Inputs {
		if !job.Split.IsFrom(in.Name) {
			continue
		}
		src, isEmpty := from.For(job.Namespace).Partition(in.Source, partition), true
		err := src.List(ctx, source.Scope{}, func(entries []sheaf.Entry) error {
			isEmpty = isEmpty && len(entries) == 0
			return nil
		})
		switch {
		case err != nil:
			return nil, fmt.Errorf("input %q cannot be read: %w", in.Name, err)
		case !isEmpty || in.AllowEmpty:
			inputs[i].Source = src
		case slices.Contains(job.Split.From.Filtered, in.Name):
			return nil, errDropped
		default:
			return nil, sheaf.Invalid.Errorf("the same partition of the job before has written no file to input %q", in.Name).
				WithHint("set allow_empty = true in that job's output to pass over such partitions, or in this input to run them")
		}
	}
	return inputs, nil
}
