package split

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/rows"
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
func listSampleFiles(ctx context.Context, job *sheaf.Job, selected rows.Sequence, sources source.Config) (*sampleFiles, error) {
	inputs := slices.DeleteFunc(slices.Clone(job.Inputs), func(in sheaf.Input) bool { return len(in.FileList()) == 0 })
	if len(inputs) == 0 {
		return nil, nil
	}
	f := &sampleFiles{split: job.Split, inputs: inputs, named: shard.NewNamed(inputs)}
	err := selected(func(row rows.Row) error {
		return f.eachFile(row, func(in *sheaf.Input, file sheaf.RowFile) error {
			f.named.Name(in.Mount + "/" + file.Path)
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
	tree.Named = f.named.Below
	if tree.Needs, tree.TakesAnyway = f.named.Descend, f.named.TakesAnyway; job.Reuse {
		tree.Stamp = f.named.Reads
	}
	return f, walkAhead(ctx, tree, f.named.Descend, checkJournals(ctx, tree, f.named.Reads, func(entries []sheaf.Entry) error {
		f.listed += int64(len(entries))
		return f.named.Add(entries)
	}))
}

// eachFile calls visit for each path that a row names. Errors begin with the row's number and its name.
func (f *sampleFiles) eachFile(row rows.Row, visit func(*sheaf.Input, sheaf.RowFile) error) error {
	columns := f.split.Columns()
	for i := range f.inputs {
		files, err := f.inputs[i].NamedFiles(columns, row.Values)
		for ; err == nil && len(files) > 0; files = files[1:] {
			err = visit(&f.inputs[i], files[0])
		}
		if err != nil {
			return fmt.Errorf("row %d (%s): %w", row.Number, f.split.Identify(f.split.NameValues(sheaf.RowKey(row.Values))), err)
		}
	}
	return nil
}

// add adds the files of a row to a shard.
func (f *sampleFiles) add(v *shard.View, row rows.Row) error {
	return f.eachFile(row, func(in *sheaf.Input, file sheaf.RowFile) error {
		a, problem := f.named.Atom(in.Mount + "/" + file.Path)
		if problem != "" && a.Path == "" && strings.HasPrefix(file.Typed, "/") {
			return sheaf.Invalid.Errorf("the absolute path %q is not below the source of input %q, or does not exist", file.Typed, in.Name).
				WithField("files").WithHint(file.SourceHint())
		}
		if problem != "" {
			return sheaf.Invalid.Errorf("%q of input %q %s", file.Path, in.Name, problem).WithField("files").
				WithHint("a path starts at the source of the input: correct the row or the source, or put the file itself there; " +
					"an empty cell names no file")
		}
		v.Atoms, v.Bytes = append(v.Atoms, a), v.Bytes+a.Size
		return nil
	})
}

// upstreamAtoms returns a directory without content for each input of a job's from. Nodes find the files when a partition begins. The
// rows of a linked job have their members instead.
func upstreamAtoms(job *sheaf.Job) (atoms []shard.Atom) {
	for _, in := range job.Inputs {
		if !job.Split.IsFrom(in.Name) || job.IsLinked() {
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
