package https

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	maxListBytes = 16 << 20
	// maxListURLs is the maximum number of URLs in a list: listing requests each of them once.
	maxListURLs = 100_000
	// listConcurrency is the number of concurrent requests while listing: all connections to a host.
	listConcurrency = maxHostConns
)

// listSource is a source of the files in a list of URLs. It reads the list once, and requests the state of the files
// for each listing.
type listSource struct {
	*baseSource

	mu     sync.Mutex
	byPath map[string]resource // by path; nil until the list is read
	index  *source.Index       // the paths only, without sizes or tags
}

// load reads the list on the first call.
func (s *listSource) load(ctx context.Context) (map[string]resource, *source.Index, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byPath != nil {
		return s.byPath, s.index, nil
	}
	data, err := s.fetchList(ctx)
	if err != nil {
		return nil, nil, err
	}
	byPath, err := s.parse(data)
	if err != nil {
		return nil, nil, err
	}
	entries := make([]sheaf.Entry, 0, len(byPath))
	for p := range byPath {
		entries = append(entries, sheaf.Entry{Path: p, Kind: sheaf.EntryFile})
	}
	index, err := source.NewIndex(entries)
	if err != nil {
		return nil, nil, err
	}
	s.byPath, s.index = byPath, index
	return byPath, index, nil
}

// fetchList returns the list. The server may generate it per request, so only its digest is checked, if the URL has one.
func (s *listSource) fetchList(ctx context.Context) (string, error) {
	dl, err := s.download(ctx, s.resource, version{size: -1})
	if errors.Is(err, source.ErrChanged) { // it has a content coding
		var v version
		if v, err = s.client.probe(ctx, s.resource.url); err == nil {
			dl, err = s.download(ctx, s.resource, version{size: -1, encoding: v.encoding, coding: v.coding})
		}
	}
	if err != nil {
		return "", err
	}
	defer func() { _ = dl.Close() }() // only read
	data, err := io.ReadAll(io.LimitReader(dl, maxListBytes+1))
	if err != nil {
		return "", err
	}
	if len(data) > maxListBytes {
		return "", s.tooLongError(fmt.Sprintf("%d bytes", maxListBytes))
	}
	if data = textfile.Decode(data); bytes.IndexByte(data, 0) >= 0 {
		return "", sheaf.Invalid.New("the list at " + redact(s.resource.url) + " is not text").WithField("source").
			WithHint("save it as UTF-8")
	}
	return string(data), nil
}

func (s *listSource) tooLongError(limit string) error {
	return sheaf.TooLarge.New("the list at " + redact(s.resource.url) + " is too long").WithField("source").WithLimit(limit).
		WithHint("split it into several lists, each an input of its own")
}

// parse reads the lines: a URL, absolute or relative to the list's, optionally followed by the path to list the file
// as, with special characters as %XX. The default path is the last part of the URL's path. Empty lines and lines that
// begin with # are ignored.
func (s *listSource) parse(data string) (map[string]resource, error) {
	byPath := map[string]resource{}
	n := 0
	for line := range strings.Lines(data) {
		n++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		r, filePath, err := s.parseLine(fields)
		if err != nil {
			return nil, fmt.Errorf("line %d of %s: %w", n, redact(s.resource.url), err)
		}
		if _, twice := byPath[filePath]; twice {
			return nil, sheaf.Invalid.Errorf("line %d of %s names %q, as an earlier line does", n, redact(s.resource.url), filePath).
				WithField("source").WithHint("write another path for the file after the URL and a space")
		}
		if len(byPath) == maxListURLs {
			return nil, s.tooLongError(fmt.Sprintf("%d URLs", maxListURLs))
		}
		byPath[filePath] = r
	}
	return byPath, nil
}

func (s *listSource) parseLine(fields []string) (r resource, filePath string, err error) {
	if len(fields) > 2 {
		return r, "", sheaf.Invalid.Errorf("it has %d words", len(fields)).WithField("source").
			WithHint("write a URL and, after a space, a path, with spaces in them as %20")
	}
	u, err := url.Parse(fields[0])
	if err != nil {
		return r, "", source.InvalidURL(fields[0], "is not a URL", "write a literal % as %25")
	}
	u = s.resource.url.ResolveReference(u)
	if len(fields) == 2 { // the path replaces the URL's name
		u = withName(u)
	}
	if r, err = parse(u.String()); err != nil {
		return r, "", err
	}
	if r.list || r.unpack || r.dir {
		return r, "", source.InvalidURL(fields[0], "is a list or an archive", "make it an input of its own")
	}
	if _, err := s.client.findHost(r.url); err != nil {
		return r, "", err
	}
	filePath = r.name
	if len(fields) == 2 {
		if filePath, err = url.PathUnescape(fields[1]); err != nil {
			return r, "", source.InvalidURL(fields[1], "has a malformed %-escape", "write a literal % as %25")
		}
		filePath = path.Clean(filePath)
	}
	return r, filePath, source.CheckPath(filePath)
}

// withName adds a name to a URL that has none.
func withName(u *url.URL) *url.URL {
	v := *u
	if strings.Contains(v.Fragment, "name=") {
		return &v
	}
	v.RawFragment = ""
	v.Fragment = strings.TrimPrefix(v.Fragment+"&name=x", "&")
	return &v
}

// List lists the files, with several concurrent requests.
func (s *listSource) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	byPath, index, err := s.load(ctx)
	if err != nil {
		return err
	}
	return index.List(ctx, scope, func(entries []sheaf.Entry) error {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(listConcurrency)
		for i := range entries {
			e := &entries[i]
			if e.Kind != sheaf.EntryFile {
				continue
			}
			g.Go(func() (err error) {
				*e, err = s.stat(ctx, byPath[e.Path], e.Path)
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
		return yield(entries)
	})
}

// Stat returns the entry of one file.
func (s *listSource) Stat(ctx context.Context, path string) (sheaf.Entry, error) {
	byPath, index, err := s.load(ctx)
	if err != nil {
		return sheaf.Entry{}, err
	}
	e, err := index.Stat(path)
	if err != nil || e.Kind != sheaf.EntryFile {
		return e, err
	}
	return s.stat(ctx, byPath[path], path)
}

// Open opens one file.
func (s *listSource) Open(ctx context.Context, path, identity string) (source.File, error) {
	byPath, index, err := s.load(ctx)
	if err != nil {
		return nil, err
	}
	e, err := index.Stat(path)
	if err == nil {
		err = source.CheckFile(e, "", "")
	}
	if err != nil {
		return nil, err
	}
	return s.open(ctx, byPath[path], path, identity)
}

// Locate returns the URL of a listed file, or "" if the list does not have it.
func (s *listSource) Locate(ctx context.Context, path string) (string, error) {
	byPath, _, err := s.load(ctx)
	if r, ok := byPath[path]; ok {
		return r.url.String(), nil
	}
	return "", err
}
