package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits of a page.
const (
	defaultPerPage = 100
	maxPerPage     = 10_000 // keeps a page of stubs near a megabyte
)

// PageParams are the query parameters of every list.
type PageParams struct {
	PerPage   int    `query:"per_page" minimum:"0" maximum:"10000" doc:"items per page; default: 100"`
	NextToken string `query:"next_token" maxLength:"256" doc:"the X-Sheaf-NextToken header of the previous page"`
	Filter    string `query:"filter" doc:"HCL expression over the items' fields"`
	Prefix    string `query:"prefix" maxLength:"64" doc:"only items whose ID has this prefix"`
	Reverse   bool   `query:"reverse" doc:"descending order"`
}

// pageToken encodes the key where the next page begins.
func pageToken(key string) string { return base64.RawURLEncoding.EncodeToString([]byte("k:" + key)) }

func (p PageParams) from() (key string, err error) {
	if p.NextToken == "" {
		return "", nil
	}
	b, err := base64.RawURLEncoding.DecodeString(p.NextToken)
	key, ok := strings.CutPrefix(string(b), "k:")
	if err != nil || !ok {
		return "", sheaf.Invalid.Errorf("invalid page token %q", p.NextToken).WithField("next_token").
			WithHint("use the value of the X-Sheaf-NextToken header, or none for the first page")
	}
	return key, nil
}

var errForeignPageToken = sheaf.Invalid.New("this page token belongs to another list").WithField("next_token")

// number returns where the page begins, in a list whose keys are numbers.
func (p PageParams) number() (int, error) {
	key, err := p.from()
	if err != nil || key == "" {
		return 0, err
	}
	n, err := strconv.Atoi(key)
	if err != nil || n < 0 {
		return 0, errForeignPageToken
	}
	return n, nil
}

// size returns the number of items of a full page.
func (p PageParams) size() int { return min(cmp.Or(p.PerPage, defaultPerPage), maxPerPage) }

// skips reports whether a key sorts before the page that begins at from.
func (p PageParams) skips(key, from string) bool {
	return from != "" && (!p.Reverse && key < from || p.Reverse && key > from)
}

// Page returns one page of items, which must be in ascending order of key, and the token of the next page. It scans all items
// before the page, and Reverse collects all items first, so it suits only short lists. For others there is [PageFrom].
func Page[T any](ctx context.Context, p PageParams, items iter.Seq[T], key func(T) string) (page []T, next string, err error) {
	return PageFrom(ctx, p, func(from string) iter.Seq[T] {
		if p.Reverse {
			all := slices.Collect(items)
			slices.Reverse(all)
			items = slices.Values(all)
		}
		return func(yield func(T) bool) {
			for item := range items {
				k := key(item)
				if p.skips(k, from) || !strings.HasPrefix(k, p.Prefix) {
					// A filter over millions of items takes minutes, and the caller may have disconnected.
					if ctx.Err() != nil {
						return
					}
					continue
				}
				if !yield(item) {
					return
				}
			}
		}
	}, key)
}

// PageFrom returns one page of items, and the token of the next page. items returns those with the requested prefix in
// the requested order, from a key on; "" is the beginning. PageFrom stops when ctx ends.
func PageFrom[T any](ctx context.Context, p PageParams, items func(from string) iter.Seq[T],
	key func(T) string) (page []T, next string, err error) {
	filter, err := ParseFilter(p.Filter)
	if err != nil {
		return nil, "", err
	}
	from, err := p.from()
	if err != nil {
		return nil, "", err
	}
	page = []T{}
	for item := range items(from) {
		if ctx.Err() != nil {
			break
		}
		ok, err := filter.Match(item)
		if err != nil {
			return nil, "", err
		}
		if !ok {
			continue
		}
		if len(page) == p.size() {
			return page, pageToken(key(item)), nil
		}
		page = append(page, item)
	}
	if err := ctx.Err(); err != nil {
		return nil, "", sheaf.TimedOut.New("listing took too long").WithCause(err).WithHint("request fewer items with per_page and prefix")
	}
	return page, "", nil
}
