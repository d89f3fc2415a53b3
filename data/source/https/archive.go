package https

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/sheaf"
)

// archiveSource is a source of an archive's members. Each node fetches and unpacks the archive once, on first use.
type archiveSource struct {
	*baseSource

	mu     sync.Mutex
	files  *archive.Files // nil until first used
	closed bool
}

// open returns the archive's members.
func (s *archiveSource) open(ctx context.Context) (*archive.Files, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.New("the source is closed")
	}
	if s.files != nil {
		return s.files, nil
	}
	v, err := s.probe(ctx, s.resource)
	if err != nil {
		return nil, err
	}
	limits := s.limits
	limits.Name = s.resource.name
	name := []string{"unpacked", archive.Version, s.resource.url.String(), cmp.Or(s.resource.digest, v.tag()), limits.Name}
	s.files, err = s.pack(ctx, v, name, func(ctx context.Context, w io.Writer) error {
		dl, err := s.download(ctx, s.resource, v)
		if err != nil {
			return err
		}
		defer func() { _ = dl.Close() }() // only read
		if err := archive.Pack(ctx, dl, w, limits); err != nil {
			return fmt.Errorf("unpack %s: %w", redact(s.resource.url), err)
		}
		_, err = io.Copy(io.Discard, dl) // the digest is compared at the end
		return err
	})
	return s.files, err
}

// List lists the members.
func (s *archiveSource) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	files, err := s.open(ctx)
	if err != nil {
		return err
	}
	return files.List(ctx, scope, yield)
}

// Stat returns the entry of a member.
func (s *archiveSource) Stat(ctx context.Context, path string) (sheaf.Entry, error) {
	files, err := s.open(ctx)
	if err != nil {
		return sheaf.Entry{}, err
	}
	return files.Stat(ctx, path)
}

// Open opens a member.
func (s *archiveSource) Open(ctx context.Context, path, identity string) (source.File, error) {
	files, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	return files.Open(ctx, path, identity)
}

// Close releases the members.
func (s *archiveSource) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.files == nil {
		return nil
	}
	err := s.files.Close()
	s.files = nil
	return err
}
