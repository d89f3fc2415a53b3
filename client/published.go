package client

import (
	"context"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// publishedResults implements [source.Published]. Even the files of a directory go through the cache, which verifies their digests.
type publishedResults struct {
	sources source.Config
	cache   scopedCache
	tempDir string
}

func (p publishedResults) reader(in sheaf.Input) (*publish.Reader, error) {
	files, err := source.Open(in.Source, p.sources)
	if err != nil && sheaf.ClassOf(err) == sheaf.NotFound {
		err = publish.NoLatestError(in)
	}
	return &publish.Reader{Input: in, Files: files, Cache: p.cache, TempDir: p.tempDir}, err
}

// Open implements [source.Published].
func (p publishedResults) Open(in sheaf.Input) (source.Source, error) {
	r, err := p.reader(in)
	if err != nil {
		return nil, err
	}
	return &cache.Source{Source: r.Open(), URL: in.Source, Scope: p.cache.scope, ByContent: true, Cache: p.cache.cache}, nil
}

// Resolve implements [source.Published].
func (p publishedResults) Resolve(ctx context.Context, in sheaf.Input) (string, error) {
	r, err := p.reader(in)
	if err != nil {
		return "", err
	}
	defer r.Files.Close()
	return r.Resolve(ctx)
}
