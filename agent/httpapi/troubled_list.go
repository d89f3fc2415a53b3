package httpapi

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// TroubledParams are the parameters of lists whose items may need attention.
type TroubledParams struct {
	PageParams
	TroubledFirst bool `query:"troubled_first" doc:"list items that need attention first; headers count them and all items, unfiltered"`
}

// CountedBody is a page with the totals of its list, if they were requested.
type CountedBody[T any] struct {
	ReadHeaders
	Total    string `header:"X-Sheaf-Total"`
	Troubled string `header:"X-Sheaf-Troubled"`
	Body     []T
}

// troubledList is a list of rows in ascending order of key. Only the rows of the requested page are described.
type troubledList[R, T any] struct {
	rows     iter.Seq[R]
	key      func(R) string
	troubled func(R) bool
	describe func(R) T
}

// troubledMark begins the keys of troubled rows, and sorts before all names.
const troubledMark = "\x00"

func (l troubledList[R, T]) page(ctx context.Context, p TroubledParams, headers ReadHeaders) (*CountedBody[T], error) {
	type keyed struct {
		key string
		row R
	}
	var first, rest []keyed
	for r := range l.rows {
		switch key := l.key(r); {
		case !strings.HasPrefix(key, p.Prefix):
		case p.TroubledFirst && l.troubled(r):
			first = append(first, keyed{troubledMark + key, r})
		default:
			rest = append(rest, keyed{key, r})
		}
	}
	out := &CountedBody[T]{ReadHeaders: headers}
	all := slices.Concat(first, rest)
	if p.TroubledFirst {
		out.Total, out.Troubled = strconv.Itoa(len(all)), strconv.Itoa(len(first))
	}
	if p.Reverse {
		slices.Reverse(all)
	}
	var current keyed
	var err error
	out.Body, out.NextToken, err = PageFrom(ctx, p.PageParams, func(from string) iter.Seq[T] {
		return func(yield func(T) bool) {
			for _, current = range all {
				if !p.skips(current.key, from) && !yield(l.describe(current.row)) {
					return
				}
			}
		}
	}, func(T) string { return current.key })
	return out, err
}
