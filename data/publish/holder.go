package publish

import (
	"context"
	"crypto/sha256"
	"io"
	"path"
	"strings"
	"time"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// HolderConcurrency is how many files a holder should write concurrently.
	HolderConcurrency = maxConcurrent
	// probeTimeout limits the wait of a holder that cannot reach the bucket.
	probeTimeout = 10 * time.Second
)

// probeName names the random object of a merge attempt. The name of a bucket can mean another service on another node.
func probeName(attemptDir string) string { return path.Join(attemptDir, probeDir, "id") }

// Holder writes the files of this node for a merge that runs on another. Its methods may be called concurrently.
type Holder struct{ w writer }

// NewHolder fails unless the destination is the bucket to which the merge attempt has written probe.
func NewHolder(ctx context.Context, dest Destination, run sheaf.RunID, attempt uint32, probe string) (*Holder, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	dir := attemptDir(run, attempt)
	data, _, err := dest.Get(ctx, probeName(dir))
	switch {
	case err == nil && string(data) == probe:
		return &Holder{writer{dest: dest, dir: dir, large: make(chan struct{}, maxConcurrentLarge)}}, nil
	case err == nil || sheaf.ClassOf(err) == sheaf.NotFound:
		return nil, sheaf.Conflict.New("the name of the bucket means another bucket on that node")
	case ctx.Err() != nil:
		return nil, sheaf.Unavailable.Errorf("the bucket has not responded to that node within %v", probeTimeout)
	}
	return nil, err
}

// Write writes an object below the outputs of the attempt. The object appears only if the content has the size and digest of the part.
func (h *Holder) Write(ctx context.Context, name string, part sheaf.Part, open func() (io.ReadCloser, error)) error {
	if !h.isOutput(name) {
		return sheaf.Denied.Errorf("object %q is not below the outputs of %s", name, h.w.dir)
	}
	release, err := h.w.reserve(ctx, part.Size)
	if err != nil {
		return err
	}
	defer release()
	in := &Input{
		Open:      func(context.Context, *sheaf.File, sheaf.Part) (io.ReadCloser, error) { return open() },
		OnCorrupt: func(*sheaf.File, sheaf.Part) {}, // the digest is only the caller's word; reading the file reports a real corruption
	}
	f := &sheaf.File{Size: part.Size, Parts: []sheaf.Part{part}}
	return h.w.dest.Put(ctx, Object{Name: name, Size: part.Size}, func() (io.ReadCloser, error) {
		return &partsReader{ctx: ctx, in: in, file: f, sum: sha256.New()}, nil
	})
}

// Copy is Write for a file that is in a bucket already. If it reports false, Write must follow.
func (h *Holder) Copy(ctx context.Context, c Config, o output.Object, name string) bool {
	return h.isOutput(name) && c.CopyObject(ctx, o, h.w.dest, name)
}

func (h *Holder) isOutput(name string) bool {
	return name == path.Clean(name) && strings.HasPrefix(name, path.Join(h.w.dir, outputsName)+"/")
}
