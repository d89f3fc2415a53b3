package copies

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/sheaf"
)

// fetchFailed downloads the regular files that the last attempt of a failed partition has written.
func (l downloader) fetchFailed(ctx context.Context, e api.Ended, to *place.Failed) error {
	var files []sheaf.File
	part := sheaf.Part{Partition: e.Partition, Attempt: e.Attempt}
	silent, err := l.client.FailedOutputs(ctx, l.run, sheaf.Ranges{}.Add(e.Partition), func(o api.FailedOutput) error {
		if o.Attempt == e.Attempt {
			files, part.Node = append(files, o.Files...), o.Node
		}
		return nil
	})
	if err == nil && silent > 0 && files == nil {
		err = sheaf.Unavailable.Errorf("the node of partition %d does not respond", e.Partition)
	}
	if err != nil {
		return err
	}
	for _, f := range files {
		if f.Link != "" || f.Path == sheaf.WorkspaceChangesFile {
			continue
		}
		path, err := l.layout.tree.Path(f.Path)
		if err != nil {
			return err
		}
		name, _ := l.layout.cutOut(path)
		if !filepath.IsLocal(name) { // it is outside the working directory
			name = f.Path
		}
		if !filepath.IsLocal(name) {
			return fmt.Errorf("a node has returned the name %q", name)
		}
		part.Size, part.SHA256 = f.Size, f.SHA256
		open := func(offset int64) (io.ReadCloser, error) {
			return l.client.FailedFile(ctx, l.run, part, f.Output, f.Path, offset)
		}
		if err := to.Keep(name, func(path string) error { return saveFile(path, f, l.exactModes, open) }); err != nil {
			return err
		}
	}
	return nil
}
