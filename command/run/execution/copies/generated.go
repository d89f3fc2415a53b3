package copies

import (
	"context"
	"io"
	"path"
	"strconv"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/sheaf"
)

// addGenerated gives the tasks the files that are not the user's: their pieces or the spooled stdin, and their checkpoints. It returns
// them as files of the items' upload.
func (t *Transport) addGenerated(ctx context.Context, tree *project.Tree, spec *flagjob.InPlace, workspace *sheaf.Workspace, stdin string) (
	files []upload.File, err error) {
	switch w := t.in.Work; {
	case stdin != "":
		workspace.Stdin = path.Join(piecesDir, "stdin")
		files = []upload.File{{Path: workspace.Stdin, From: stdin}}
	case w.Pieces != nil:
		if files, err = addPieces(ctx, w, spec.Split, workspace); err != nil {
			return nil, err
		}
	}
	archives, err := t.in.Checkpoints.Send(spec, workspace)
	if err != nil {
		return nil, err
	}
	for _, a := range archives {
		files = append(files, upload.File{Path: a.Path, From: a.From})
	}
	for i := range files {
		files[i].Path = tree.Name(files[i].Path)
	}
	return files, nil
}

// addPieces gives each task its piece, and returns the pieces with their paths in the working directory.
func addPieces(ctx context.Context, w *workload.Work, split *sheaf.Split, workspace *sheaf.Workspace) (files []upload.File, err error) {
	for partition := range w.Plan.Len() {
		item := w.FirstItem(partition)
		size, err := w.Pieces.Size(ctx, item)
		if err != nil {
			return nil, err
		}
		files = append(files, upload.File{
			Path: path.Join(piecesDir, strconv.Itoa(item), w.List.Piece(item).Name),
			Size: size,
			Open: func() (io.ReadCloser, error) { return w.Pieces.Open(ctx, item), nil },
		})
	}
	piece := w.AddPartitionColumn(split, "piece", func(partition int) string { return files[partition].Path })
	if w.Request.Pieces.Pipe {
		workspace.Stdin = piece
	} else {
		workspace.Files = append(workspace.Files, piece)
	}
	return files, nil
}
