package command

import (
	"context"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/sheaf"
)

// failedOutputs lists the kept outputs of failed attempts, or downloads them to dir.
func (e *env) failedOutputs(ctx context.Context, c *api.Client, run, dir string, of sheaf.Ranges) error {
	s, _, err := c.Summary(ctx, run, api.Read{})
	if err != nil {
		return err
	}
	id := string(s.ID)
	none := "no output of a failed attempt is kept: outputs are deleted after a day, or earlier if the disk is full"
	if !s.KeepOutput {
		none = "no output of a failed attempt is kept; to keep them for a day, set keep_output = true in the job's failure block"
	}
	if dir == "" {
		table := e.listing("PARTITION", "ATTEMPT", "OUTPUT", "SIZE", "PATH")
		silent, err := c.FailedOutputs(ctx, id, of, func(f api.FailedOutput) error {
			for _, x := range f.Files {
				name := fmt.Sprintf("%d/%d/%s/%s", f.Partition, f.Attempt, x.Output, x.Path)
				if err := table.add(x, name, fmt.Sprint(f.Partition), fmt.Sprint(f.Attempt), x.Output, fmt.Sprint(x.Size),
					x.Path); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		e.silent(silent)
		return table.end(none)
	}
	sum, err := e.downloadFailed(ctx, c, id, dir, of)
	if err != nil {
		return err
	}
	if sum.Files == 0 {
		e.hint("%s", none)
		return nil
	}
	e.hint("%s: %s of failed attempts, %s, in folders by partition and attempt",
		dir, counted(int(sum.Files), "file"), humanize.IBytes(uint64(sum.Bytes)))
	return nil
}

// downloadFailed writes the outputs of failed attempts to dir/outputs/<name>/<partition>/attempt-<attempt>/.
func (e *env) downloadFailed(ctx context.Context, c *api.Client, run, dir string, of sheaf.Ranges) (result.Summary, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r, w := io.Pipe()
	defer r.Close()
	var silent int
	go func() {
		var err error
		silent, err = c.FailedOutputs(ctx, run, of, func(f api.FailedOutput) error {
			var lines []byte
			for _, x := range f.Files {
				x.Parts = []sheaf.Part{{Partition: f.Partition, Attempt: f.Attempt, Node: f.Node, Path: x.Path, Size: x.Size,
					SHA256: x.SHA256}}
				if x.Link != "" {
					x.Parts = nil
				}
				x.Path = fmt.Sprintf("%d/attempt-%d/%s", f.Partition, f.Attempt, x.Path)
				lines = append(x.AppendJSON(lines), '\n')
			}
			_, err := w.Write(lines)
			return err
		})
		w.CloseWithError(err)
	}()
	src := result.Source{
		Run: sheaf.RunID(run), Manifest: r, Incomplete: true,
		Fetch: func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
			return c.FailedFile(ctx, run, p, f.Output, p.Path, offset)
		},
	}
	e.fromHere(&src)
	sum, err := result.Write(ctx, dir, src)
	e.reportEarlier(dir, sum)
	if err != nil {
		return sum, fmt.Errorf("write the outputs of failed attempts to %s: %w", dir, err)
	}
	e.silent(silent) // set before the end of the manifest
	return sum, nil
}

// silent warns of nodes whose outputs are missing in a list.
func (e *env) silent(nodes int) {
	if nodes > 0 {
		e.warn(counted(nodes, "node") + " did not answer: outputs of attempts that failed there are missing")
	}
}
