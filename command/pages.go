package command

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// fullListPageSize is the page size for a list that is read to its end: some 500 KB.
const fullListPageSize = 1000

// pageFlags are the flags of every paginated list.
type pageFlags struct {
	filter  string
	perPage int
	token   string
}

func (p *pageFlags) bind(c *cobra.Command) {
	c.Flags().StringVar(&p.filter, "filter", "",
		"only items that match this `EXPRESSION` over their JSON fields, for example 'status == \"failed\"'")
	c.Flags().IntVar(&p.perPage, "per-page", 0, "print one page of `N` items; default: all pages")
	c.Flags().StringVar(&p.token, "page-token", "", "the `TOKEN` that an earlier page printed")
}

// pager reads a paginated list: all of it, or one page if -per-page is set.
type pager[T any] struct {
	pageFlags
	params url.Values // of the endpoint
	fetch  func(api.Read) ([]T, api.Meta, error)
}

// all returns the items.
func (p pager[T]) all(ui *output.UI) ([]T, error) {
	items := []T{}
	err := p.each(ui, func(page []T) error {
		items = append(items, page...)
		return nil
	})
	return items, err
}

// each calls handle for each page, for lists that may not fit into memory.
func (p pager[T]) each(ui *output.UI, handle func([]T) error) error {
	if p.perPage < 0 {
		return exit.Usagef("-per-page %d: must be at least 1", p.perPage)
	}
	params := url.Values{"per_page": {strconv.Itoa(cmp.Or(p.perPage, fullListPageSize))}}
	maps.Copy(params, p.params)
	if p.filter != "" {
		params.Set("filter", p.filter)
	}
	token := p.token
	for {
		if token != "" {
			params.Set("next_token", token)
		}
		page, meta, err := p.fetch(api.Read{Params: params})
		if err == nil {
			err = handle(page)
		}
		token = meta.NextToken
		if err != nil || token == "" {
			return err
		}
		if p.perPage > 0 {
			ui.Hintf("for the next page, add -page-token %s", token)
			return nil
		}
	}
}

// runPager returns a pager over runs.
func runPager(ctx context.Context, client *api.Client, flags pageFlags, params url.Values) pager[sheaf.RunStub] {
	fetch := func(r api.Read) ([]sheaf.RunStub, api.Meta, error) { return client.Runs(ctx, r) }
	return pager[sheaf.RunStub]{pageFlags: flags, params: params, fetch: fetch}
}

// standingPager returns a pager over the standing jobs of a namespace, or of the selected one for "".
func standingPager(ctx context.Context, client *api.Client, namespace string) pager[sheaf.Standing] {
	return pager[sheaf.Standing]{fetch: func(r api.Read) ([]sheaf.Standing, api.Meta, error) {
		return client.AllStanding(ctx, namespace, r)
	}}
}
