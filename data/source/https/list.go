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
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	maxListBytes = 16 << 20
	// maxListed is the most URLs in a list: listing requests each of them once.
	maxListed = 100_000
	// askAtOnce is the number of concurrent requests while listing: all connections to a host.
	askAtOnce = hostConnections
)

// listSource is a source of the files in a list of URLs. It reads the list once, and requests the state of the files
// for each listing.
type listSource struct {
	*site

	mu    sync.Mutex
	named map[string]resource // by path; nil until the list is read
	order *source.Index       // the paths only, without sizes or tags
}

// read reads the list on the first call.
func (s *listSource) read(ctx context.Context) (map[string]resource, *source.Index, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.named != nil {
		return s.named, s.order, nil
	}
	text, err := s.text(ctx)
	if err != nil {
		return nil, nil, err
	}
	named, err := s.parse(text)
	if err != nil {
		return nil, nil, err
	}
	entries := make([]sheaf.Entry, 0, len(named))
	for p := range named {
		entries = append(entries, sheaf.Entry{Path: p, Kind: sheaf.EntryFile})
	}
	order, err := source.NewIndex(entries)
	if err != nil {
		return nil, nil, err
	}
	s.named, s.order = named, order
	return named, order, nil
}

// text returns the list. The server may generate it per request, so only its digest is checked, if the URL has one.
func (s *listSource) text(ctx context.Context) (string, error) {
	c, err := s.download(ctx, s.asked, version{size: -1})
	if errors.Is(err, source.ErrChanged) { // it has a content coding
		var v version
		if v, err = s.web.look(ctx, s.asked.url); err == nil {
			c, err = s.download(ctx, s.asked, version{size: -1, encoding: v.encoding, coding: v.coding})
		}
	}
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close() }() // only read
	text, err := io.ReadAll(io.LimitReader(c, maxListBytes+1))
	if err != nil {
		return "", err
	}
	if len(text) > maxListBytes {
		return "", s.tooLong(fmt.Sprintf("%d bytes", maxListBytes))
	}
	// Windows editors write UTF-16, or UTF-8 with a byte order mark.
	text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	if err != nil || bytes.IndexByte(text, 0) >= 0 {
		return "", sheaf.Invalid.New("the list at " + plain(s.asked.url) + " is not text").WithCause(err).WithField("source").
			WithHint("save it as UTF-8")
	}
	return string(text), nil
}

func (s *listSource) tooLong(limit string) error {
	return sheaf.TooLarge.New("the list at " + plain(s.asked.url) + " is too long").WithField("source").WithLimit(limit).
		WithHint("split it into several lists, each an input of its own")
}

// parse reads the lines: a URL, absolute or relative to the list's, optionally followed by the path to list the file
// as, with special characters as %XX. The default path is the last part of the URL's path. Empty lines and lines that
// begin with # are ignored.
func (s *listSource) parse(text string) (map[string]resource, error) {
	named := map[string]resource{}
	n := 0
	for line := range strings.Lines(text) {
		n++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		r, at, err := s.line(fields)
		if err != nil {
			return nil, fmt.Errorf("line %d of %s: %w", n, plain(s.asked.url), err)
		}
		if _, twice := named[at]; twice {
			return nil, sheaf.Invalid.Errorf("line %d of %s names %q, as an earlier line does", n, plain(s.asked.url), at).
				WithField("source").WithHint("write another path for the file after the URL and a space")
		}
		if len(named) == maxListed {
			return nil, s.tooLong(fmt.Sprintf("%d URLs", maxListed))
		}
		named[at] = r
	}
	return named, nil
}

func (s *listSource) line(fields []string) (r resource, at string, err error) {
	if len(fields) > 2 {
		return r, "", sheaf.Invalid.Errorf("it has %d words", len(fields)).WithField("source").
			WithHint("write a URL and, after a space, a path, with spaces in them as %20")
	}
	u, err := url.Parse(fields[0])
	if err != nil {
		return r, "", invalid(fields[0], "is not a URL", "write a literal % as %25")
	}
	u = s.asked.url.ResolveReference(u)
	if len(fields) == 2 { // the path replaces the URL's name
		u = withName(u)
	}
	if r, err = parse(u.String()); err != nil {
		return r, "", err
	}
	if r.list || r.unpack {
		return r, "", invalid(fields[0], "is a list or an archive", "make it an input of its own")
	}
	if _, err := s.web.hostOf(r.url); err != nil {
		return r, "", err
	}
	at = r.name
	if len(fields) == 2 {
		if at, err = url.PathUnescape(fields[1]); err != nil {
			return r, "", invalid(fields[1], "has a malformed %-escape", "write a literal % as %25")
		}
		at = path.Clean(at)
	}
	return r, at, source.CheckPath(at)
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
	named, order, err := s.read(ctx)
	if err != nil {
		return err
	}
	return order.List(ctx, scope, func(entries []sheaf.Entry) error {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(askAtOnce)
		for i := range entries {
			e := &entries[i]
			if e.Kind != sheaf.EntryFile {
				continue
			}
			g.Go(func() (err error) {
				*e, err = s.stat(ctx, named[e.Path], e.Path)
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
	named, order, err := s.read(ctx)
	if err != nil {
		return sheaf.Entry{}, err
	}
	e, err := order.Stat(path)
	if err != nil || e.Kind != sheaf.EntryFile {
		return e, err
	}
	return s.stat(ctx, named[path], path)
}

// Open opens one file.
func (s *listSource) Open(ctx context.Context, path, identity string) (source.File, error) {
	named, order, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	e, err := order.Stat(path)
	if err != nil {
		return nil, err
	}
	if e.Kind != sheaf.EntryFile {
		return nil, sheaf.Invalid.Errorf("open %q: it is a directory, not a file", path).WithField("source")
	}
	return s.open(ctx, named[path], path, identity)
}

// Locate returns the URL of a listed file, or "" if the list does not have it.
func (s *listSource) Locate(ctx context.Context, path string) (string, error) {
	named, _, err := s.read(ctx)
	if r, ok := named[path]; ok {
		return r.url.String(), nil
	}
	return "", err
}
