package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// list describes a command that lists the items of one region, or of all.
type list[T any] struct {
	fetch  func(*api.Client, context.Context, api.Read) ([]T, api.Meta, error)
	header []string
	row    func(T) []string
	id     func(T) string // for -q

	unpaged    bool
	namespaced bool                  // the items belong to the selected namespace
	namespace  func(T) string        // if set, -namespace '*' adds this column
	params     func(T) *sheaf.Params // if set, it adds a last column if an item has any
	home       func(T) string        // if set, it adds a last column if an item belongs to another region
	order      func(a, b T) int      // if set, it sorts a table that has all pages
	note       func(T) string        // if set, it returns a note about an item, or ""
	emptyHint  string                // if set, it replaces an empty table

	table func(rows [][]string) error // if set, it prints the table

	page pageFlags
	ui   *output.UI
	conn *connection.Settings
}

// regional is an item of a list over all regions.
type regional[T any] struct {
	region string
	item   T
}

// MarshalJSON returns the item's JSON form with the region's name in the federation as its first field. It replaces a
// region that the item itself names.
func (r regional[T]) MarshalJSON() ([]byte, error) {
	b, err := json.Marshal(r.item)
	if err != nil {
		return nil, err
	}
	region, err := json.Marshal(r.region)
	if err != nil {
		return nil, err
	}
	out := append([]byte(`{"region":`), region...)
	dec := json.NewDecoder(bytes.NewReader(b))
	if _, err := dec.Token(); err != nil { // the opening brace
		return nil, err
	}
	for dec.More() {
		name, err := dec.Token()
		if err != nil {
			return nil, err
		}
		var value json.RawMessage
		if err := dec.Decode(&value); err != nil {
			return nil, err
		}
		if name != "region" {
			out = append(fmt.Appendf(out, ",%q:", name), value...)
		}
	}
	return append(out, '}'), nil
}

// command returns the command that prints the list.
func (l list[T]) command(e *env, use, short, long string) *cobra.Command {
	l.ui, l.conn = e.ui, e.conn
	c := newCommand(use, short, long, func(c *cobra.Command, _ []string) error {
		if l.conn.Config().Region == connection.All {
			return l.printAllRegions(c.Context())
		}
		return l.printRegion(c.Context())
	})
	if !l.unpaged {
		l.page.bind(c)
	}
	return c
}

func (l list[T]) read(ctx context.Context, client *api.Client) ([]T, error) {
	fetch := func(r api.Read) ([]T, api.Meta, error) { return l.fetch(client, ctx, r) }
	return pager[T]{pageFlags: l.page, fetch: fetch}.all(l.ui)
}

func (l list[T]) printRegion(ctx context.Context) error {
	client, err := l.conn.Client()
	if err != nil {
		return err
	}
	items, err := l.read(ctx, client)
	if err != nil {
		return err
	}
	var rows []regional[T]
	for _, item := range items {
		rows = append(rows, regional[T]{item: item})
	}
	return l.print(ctx, client, items, rows)
}

// printAllRegions prints one list of the items of all regions. It names the regions that did not respond, and fails if there are
// any.
func (l list[T]) printAllRegions(ctx context.Context) error {
	if l.page.perPage != 0 || l.page.token != "" {
		return exit.Usagef("-per-page and -page-token cannot be combined with -region '*': each region has its own pages")
	}
	local, err := l.conn.RegionClient("")
	if err != nil {
		return err
	}
	defer local.Close()
	regions, err := local.Regions(ctx)
	if err != nil {
		return err
	}
	results := make([][]T, len(regions))
	errs := make([]error, len(regions))
	var wg sync.WaitGroup
	for i, region := range regions {
		wg.Go(func() {
			client, err := l.conn.RegionClient(region)
			if err == nil {
				defer client.Close()
				results[i], err = l.read(ctx, client)
			}
			errs[i] = err
		})
	}
	wg.Wait()

	items := []regional[T]{}
	for i, region := range regions {
		if ctx.Err() != nil || sheaf.ClassOf(errs[i]) == sheaf.Invalid { // every region would reject the request
			return errs[i]
		}
		for _, item := range results[i] {
			items = append(items, regional[T]{region, item})
		}
	}
	incomplete := errors.Join(errs...) != nil
	if len(items) > 0 || !incomplete || l.ui.Structured() {
		err := l.print(ctx, local, items, items)
		if err != nil || !incomplete {
			return err
		}
	}
	for i, err := range errs {
		e, ok := errors.AsType[*sheaf.Error](err)
		if ok && e.Field == "region" { // the message names the region already
			l.ui.Error("missing: ", err)
		} else if err != nil {
			l.ui.Error(fmt.Sprintf("missing: region %q: ", regions[i]), err)
		}
	}
	return &exit.Error{Code: exit.Failure}
}

// print prints value in a structured format, or else the items as a table.
func (l list[T]) print(ctx context.Context, client *api.Client, value any, items []regional[T]) error {
	conf := l.conn.Config()
	inOneNamespace := l.namespaced && conf.Namespace != "" && conf.Namespace != connection.All
	if len(items) == 0 && inOneNamespace {
		// Agents return an empty list for a namespace that does not exist.
		_, err := client.Namespace(ctx, conf.Namespace)
		if sheaf.ClassOf(err) == sheaf.NotFound {
			l.ui.Warnf("namespace %q does not exist\n`agent namespace list` lists the namespaces", conf.Namespace)
			l.emptyHint = ""
		}
	}
	var ids []string
	for _, x := range items {
		ids = append(ids, l.id(x.item))
	}
	if ok, err := l.ui.Encode(value, ids...); ok {
		return err
	}
	if len(items) == 0 && l.emptyHint != "" {
		l.ui.Hintf("%s", l.emptyHint)
		return nil
	}
	if l.order != nil && l.page.perPage == 0 {
		slices.SortStableFunc(items, func(a, b regional[T]) int { return l.order(a.item, b.item) })
	}
	rows := [][]string{l.header}
	for _, x := range items {
		rows = append(rows, l.row(x.item))
	}
	if l.params != nil {
		rows = withParams(rows, len(l.header), func(i int) *sheaf.Params { return l.params(items[i].item) })
	}
	if l.home != nil && slices.ContainsFunc(items, func(x regional[T]) bool { return l.home(x.item) != "" }) {
		rows[0] = append(slices.Clip(rows[0]), "HOME")
		for i, x := range items {
			rows[i+1] = append(rows[i+1], l.home(x.item))
		}
	}
	prependColumn := func(name string, cell func(regional[T]) string) {
		rows[0] = append([]string{name}, rows[0]...)
		for i, x := range items {
			rows[i+1] = append([]string{cell(x)}, rows[i+1]...)
		}
	}
	if l.namespace != nil && conf.Namespace == connection.All {
		prependColumn("NAMESPACE", func(x regional[T]) string { return l.namespace(x.item) })
	}
	if conf.Region == connection.All {
		prependColumn("REGION", func(x regional[T]) string { return x.region })
	}
	if l.table != nil {
		return l.table(rows)
	}
	if err := l.ui.Table(rows); err != nil || l.note == nil {
		return err
	}
	for _, x := range items {
		if note := l.note(x.item); note != "" {
			l.ui.Hintf("%s", phrase.Escape(note))
		}
	}
	return nil
}

// withParams inserts a column with the parameters of each row into a table with a header, unless no row has any.
func withParams(rows [][]string, column int, params func(row int) *sheaf.Params) [][]string {
	cells, found := []string{"PARAMETERS"}, false
	for i := range len(rows) - 1 {
		cells = append(cells, sheaf.Shorten(params(i).String(), output.MaxRowBytes))
		found = found || params(i) != nil
	}
	if !found {
		return rows
	}
	for i, cell := range cells {
		rows[i] = slices.Insert(slices.Clone(rows[i]), column, cell)
	}
	return rows
}

// appendField adds a name and its value to a table of fields, unless the value is empty.
func appendField(rows [][]string, name, value string) [][]string {
	if value == "" {
		return rows
	}
	return append(rows, []string{name, value})
}
