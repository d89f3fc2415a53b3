package download

import (
	"context"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Failed lists the kept outputs of failed attempts, or downloads them if dir is set.
func (d *Downloader) Failed(ctx context.Context, run, dir string, partitions sheaf.Ranges) error {
	s, _, err := d.Client.Summary(ctx, run, api.Read{})
	if err != nil {
		return err
	}
	emptyHint := "no output of a failed attempt is kept: outputs are deleted after a day, or earlier if the disk is full"
	if !s.KeepOutput {
		emptyHint = "no output of a failed attempt is kept; to keep them for a day, set keep_output = true in the job's failure block"
	}
	if dir == "" {
		list := d.UI.NewList("PARTITION", "ATTEMPT", "OUTPUT", "SIZE", "PATH")
		unreachable, err := d.Client.FailedOutputs(ctx, string(s.ID), partitions, func(f api.FailedOutput) error {
			for _, file := range f.Files {
				id := fmt.Sprintf("%d/%d/%s/%s", f.Partition, f.Attempt, file.Output, file.Path)
				err := list.Add(file, id, fmt.Sprint(f.Partition), fmt.Sprint(f.Attempt), file.Output, fmt.Sprint(file.Size), file.Path)
				if err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		d.warnUnreachable(unreachable)
		return list.End(emptyHint)
	}
	sum, err := d.WriteFailed(ctx, string(s.ID), dir, partitions)
	switch {
	case err != nil:
	case sum.Files == 0:
		d.UI.Hintf("%s", emptyHint)
	default:
		d.UI.Hintf("%s: %s of failed attempts, %s, in folders by partition and attempt",
			dir, phrase.Count(sum.Files, "file"), phrase.Bytes(sum.Bytes))
	}
	return err
}

// WriteFailed writes the outputs of failed attempts to dir/outputs/<name>/<partition>/attempt-<attempt>/.
func (d *Downloader) WriteFailed(ctx context.Context, run, dir string, partitions sheaf.Ranges) (result.Summary, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, w := io.Pipe()
	defer r.Close()
	var unreachable int
	go func() {
		var err error
		unreachable, err = d.Client.FailedOutputs(ctx, run, partitions, func(f api.FailedOutput) error {
			var lines []byte
			for _, file := range f.Files {
				file.Parts = []sheaf.Part{{Partition: f.Partition, Attempt: f.Attempt, Node: f.Node, Path: file.Path, Size: file.Size,
					SHA256: file.SHA256}}
				if file.Link != "" {
					file.Parts = nil
				}
				file.Path = fmt.Sprintf("%d/attempt-%d/%s", f.Partition, f.Attempt, file.Path)
				lines = append(file.AppendJSON(lines), '\n')
			}
			_, err := w.Write(lines)
			return err
		})
		w.CloseWithError(err)
	}()
	src := result.Source{
		Run: sheaf.RunID(run), Manifest: r, Incomplete: true,
		Fetch: func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
			return d.Client.FailedFile(ctx, run, p, f.Output, p.Path, offset)
		},
	}
	d.useLocalFiles(&src)
	sum, err := d.writeDir(ctx, dir, src)
	d.reportExisting(dir, sum)
	if err != nil {
		return sum, fmt.Errorf("write the outputs of failed attempts to %s: %w", dir, err)
	}
	d.warnUnreachable(unreachable) // set before the end of the manifest
	return sum, nil
}

// warnUnreachable warns about nodes whose outputs are missing from a list.
func (d *Downloader) warnUnreachable(nodes int) {
	if nodes > 0 {
		d.UI.Warn(phrase.Count(nodes, "node") + " did not respond: outputs of attempts that failed there are missing")
	}
}
