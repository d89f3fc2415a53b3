package split

import (
	"context"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// sampleFiles finds the files that each row owns.
type sampleFiles struct {
	split  *sheaf.Split
	inputs []sheaf.Input // those with files
	named  *shard.Named
	listed int64 // entries
}

// listSampleFiles lists what the rows of a job name. It returns nil if no input has files.
func listSampleFiles(ctx context.Context, job *sheaf.Job, rows Rows, sources source.Config) (*sampleFiles, error) {
	inputs := slices.DeleteFunc(slices.Clone(job.Inputs), func(in sheaf.Input) bool { return len(in.FileList()) == 0 })
	if len(inputs) == 0 {
		return nil, nil
	}
	f, number := &sampleFiles{split: job.Split, inputs: inputs, named: shard.NewNamed(inputs)}, 0
	err := rows(ctx, func(row []string) error {
		number++
		return f.eachPath(number, row, func(in *sheaf.Input, name string) error {
			f.named.Name(in.Mount + "/" + name)
			return ctx.Err()
		})
	})
	if err != nil {
		return nil, err
	}
	tree, err := source.OpenTree(inputs, sources)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tree.Close() }()
	if tree.Needs, tree.TakesAnyway = f.named.Descend, f.named.TakesAnyway; job.Reuse {
		tree.Stamp = f.named.Reads
	}
	return f, walkAhead(ctx, tree, f.named.Descend, checkJournals(ctx, tree, f.named.Reads, func(entries []sheaf.Entry) error {
		f.listed += int64(len(entries))
		return f.named.Add(entries)
	}))
}

// eachPath calls visit for each path that a row names. Errors begin with the row's number and its first column.
func (f *sampleFiles) eachPath(number int, row []string, visit func(in *sheaf.Input, name string) error) error {
	columns := f.split.Columns()
	for i := range f.inputs {
		names, err := f.inputs[i].RowFiles(columns, row)
		for ; err == nil && len(names) > 0; names = names[1:] {
			err = visit(&f.inputs[i], names[0])
		}
		if err != nil {
			return fmt.Errorf("row %d (%s): %w", number, sheaf.NamedValues{{Name: columns[0], Value: row[0]}}, err)
		}
	}
	return nil
}

// add adds the files of a row to a shard.
func (f *sampleFiles) add(v *shard.View, number int, row []string) error {
	return f.eachPath(number, row, func(in *sheaf.Input, name string) error {
		a, problem := f.named.Atom(in.Mount + "/" + name)
		if problem != "" {
			return sheaf.Invalid.Errorf("%q of input %q %s", name, in.Name, problem).WithField("files").
				WithHint("correct the row, or put the file itself below the source; an empty cell names no file")
		}
		v.Atoms, v.Bytes = append(v.Atoms, a), v.Bytes+a.Size
		return nil
	})
}

// upstreamAtoms returns a directory without content for each input of a job's from. Nodes find the files when a partition begins.
func upstreamAtoms(job *sheaf.Job) (atoms []shard.Atom) {
	for _, in := range job.Inputs {
		if !job.Split.IsFrom(in.Name) {
			continue
		}
		a := shard.Atom{Path: in.Mount, Input: in.Name, Dir: true}
		if in.AllowEmpty { // a task that runs on an empty input cannot reuse one that was passed over
			a.Tag = shard.EmptyIdentity
		}
		atoms = append(atoms, a)
	}
	return atoms
}
