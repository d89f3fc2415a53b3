package https

import (
	"context"
	"io"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// dirSource is a source of the files below a URL. A web server has no listings, so it has those that the caller names.
type dirSource struct{ *baseSource }

// child returns the resource at a path. A URL without a final slash may also be that of the one file which the rows name.
func (s *dirSource) child(path string) resource {
	u := *s.resource.url
	if path != s.resource.name || strings.HasSuffix(u.Path, "/") {
		u.Path, u.RawPath = strings.TrimSuffix(u.Path, "/")+"/"+path, ""
	}
	return resource{url: &u}
}

// List lists the named files that exist, with several concurrent requests.
func (s *dirSource) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	if scope.Named == nil {
		return sheaf.Invalid.Errorf("the directory %s cannot be listed", redact(s.resource.url)).WithField("source").
			WithHint("name its files in a table")
	}
	paths := scope.Named()
	entries := make([]sheaf.Entry, len(paths))
	g, requests := errgroup.WithContext(ctx)
	g.SetLimit(listConcurrency)
	for i, path := range paths {
		g.Go(func() error {
			e, err := s.Stat(requests, path)
			if err == nil {
				entries[i] = e
			} else if sheaf.ClassOf(err) != sheaf.NotFound {
				return err
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	index, err := source.NewIndex(slices.DeleteFunc(entries, func(e sheaf.Entry) bool { return e.Path == "" }))
	if err != nil {
		return err
	}
	return index.List(ctx, scope, yield)
}

// Stat returns the entry of one file.
func (s *dirSource) Stat(ctx context.Context, path string) (sheaf.Entry, error) {
	if err := source.CheckPath(path); err != nil {
		return sheaf.Entry{}, err
	}
	return s.stat(ctx, s.child(path), path)
}

// Open opens one file.
func (s *dirSource) Open(ctx context.Context, path, identity string) (source.File, error) {
	if err := source.CheckPath(path); err != nil {
		return nil, err
	}
	return s.open(ctx, s.child(path), path, identity)
}

// Transfer returns a reader of a listed file.
func (s *dirSource) Transfer(ctx context.Context, path, identity string) (body io.ReadCloser, size int64, ok bool) {
	if source.CheckPath(path) != nil {
		return nil, 0, false
	}
	return s.openListed(ctx, s.child(path), path, identity)
}
