package source

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/sheaf"
)

// contentSource lists local files with the digests of their contents, and without their times. Each listing reads all of them.
type contentSource struct{ *fileSource }

// HasTags tells the stager that only a listing has the identities of these files.
func (contentSource) HasTags() {}

// List implements [Source].
func (s contentSource) List(ctx context.Context, scope Scope, yield func([]sheaf.Entry) error) error {
	scope.Stamp = nil
	return s.fileSource.List(ctx, scope, func(entries []sheaf.Entry) error {
		for i := range entries {
			if e := &entries[i]; e.Kind == sheaf.EntryFile {
				if err := s.tag(ctx, e); err != nil {
					return err
				}
			}
		}
		return yield(entries)
	})
}

func (s contentSource) tag(ctx context.Context, e *sheaf.Entry) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	f, err := s.Open(ctx, e.Path, e.Identity())
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // read-only
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return wrapFSError(fmt.Sprintf("read %q", e.Path), "", err)
	}
	e.Tag, e.MTime = fmt.Sprintf("sha256:%x", sum.Sum(nil)), 0
	return nil
}
