package execution

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/output"
)

// stdinDelay is how long stdin may stay open before the user learns that the command waits for its end.
const stdinDelay = 2 * time.Second

// Scratch is a hidden directory on the file system of the working directory, if that is writable. It is created when it is first needed,
// and the next run removes it after a kill.
type Scratch struct {
	req *request.Request

	mu  sync.Mutex
	dir *outdir.Dir
}

// NewScratch returns the directory of a run.
func NewScratch(req *request.Request) *Scratch { return &Scratch{req: req} }

// Path returns the path of a file in the directory.
func (d *Scratch) Path(name string) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dir == nil {
		dir, err := open(d.req.Remote.SharedFS)
		if err != nil {
			return "", fmt.Errorf("create a temporary directory: %w", err)
		}
		place.RemoveAfterKill(d.req, dir)
		d.dir = dir
	}
	return d.dir.Hidden(name), nil
}

// open creates the directory. If the nodes have to see it, no other place will do.
func open(shared bool) (*outdir.Dir, error) {
	dir := outdir.New(".")
	err := dir.Open()
	switch {
	case err == nil && shared:
		return dir, dir.Share()
	case err != nil && !shared:
		dir = outdir.New(os.TempDir())
		return dir, dir.Open()
	}
	return dir, err
}

// Close removes the directory.
func (d *Scratch) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dir != nil {
		_ = d.dir.Close() // otherwise the next run removes it
	}
}

// SpoolStdin copies the stdin of a command without items to a file, and returns its name, or "" if there is no data.
func (d *Scratch) SpoolStdin(ctx context.Context, ui *output.UI, w *workload.Work) (string, error) {
	in := w.StdinData(ui)
	if in == nil || d.req.Remote.Detach {
		return "", nil
	}
	name, err := d.Path("stdin")
	if err != nil {
		return "", err
	}
	file, err := os.Create(name)
	if err != nil {
		return "", err
	}
	var size int64
	done := make(chan error, 1)
	go func() { // after Ctrl-C it may be left waiting until the process exits
		var err error
		size, err = io.Copy(file, in)
		done <- errors.Join(err, file.Close())
	}()
	hint := time.AfterFunc(stdinDelay, func() {
		ui.Hintf("waiting for the end of standard input, which travels with the command; if it needs none, add </dev/null")
	})
	defer hint.Stop()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case err = <-done:
	}
	if err != nil {
		return "", fmt.Errorf("copy standard input: %w", err)
	}
	if size == 0 {
		return "", nil
	}
	return file.Name(), nil
}
