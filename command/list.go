package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// allRegions is the value of -region for a list over all regions.
const allRegions = "*"

// list is a command that lists items of one region, or of all.
type list[T any] struct {
	namespaced bool       // the items belong to the selected namespace
	page       *pageFlags // nil if the list has no pages
	heading    []string
	read       func(context.Context, *api.Client) ([]T, error)
	id         func(T) string // for -q
	row        func(T) []string
	order      func(a, b T) int // of the table's rows; nil keeps the order of the API
	empty      string           // hint instead of an empty table; "" prints the heading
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
	in := json.NewDecoder(bytes.NewReader(b))
	if _, err := in.Token(); err != nil { // the opening brace
		return nil, err
	}
	for in.More() {
		name, err := in.Token()
		if err != nil {
			return nil, err
		}
		var value json.RawMessage
		if err := in.Decode(&value); err != nil {
			return nil, err
		}
		if name != "region" {
			out = append(fmt.Appendf(out, ",%q:", name), value...)
		}
	}
	return append(out, '}'), nil
}

// run reads the list and prints it.
func (l list[T]) run(ctx context.Context, e *env) error {
	if e.apiConfig().Region == allRegions {
		return l.everywhere(ctx, e)
	}
	client, err := e.client()
	if err != nil {
		return err
	}
	items, err := l.read(ctx, client)
	if err != nil {
		return err
	}
	if len(items) == 0 && l.namespaced && e.warnUnknownNamespace(ctx, client) {
		l.empty = ""
	}
	ids := make([]string, len(items))
	for i, x := range items {
		ids[i] = l.id(x)
	}
	if ok, err := e.shaped(items, ids...); ok {
		return err
	}
	if l.order != nil {
		slices.SortStableFunc(items, l.order)
	}
	rows := [][]string{l.heading}
	for _, x := range items {
		rows = append(rows, l.row(x))
	}
	return l.print(e, rows)
}

// print prints the table, or the hint if it has no rows.
func (l list[T]) print(e *env, rows [][]string) error {
	if len(rows) == 1 && l.empty != "" {
		e.hint("%s", l.empty)
		return nil
	}
	return e.table(rows)
}

// everywhere prints one list of the items of all regions. It names the regions that did not answer, and fails if there
// are any.
func (l list[T]) everywhere(ctx context.Context, e *env) error {
	if l.page != nil && (l.page.perPage != 0 || l.page.token != "") {
		return usage("-per-page and -page-token cannot be combined with -region '*': the pages of each region are its own")
	}
	here, err := e.clientIn("")
	if err != nil {
		return err
	}
	defer here.Close()
	names, err := here.Regions(ctx)
	if err != nil {
		return err
	}
	found, failed := make([][]T, len(names)), make([]error, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() {
			client, err := e.clientIn(name)
			if err == nil {
				defer client.Close()
				found[i], err = l.read(ctx, client)
			}
			failed[i] = err
		})
	}
	all.Wait()
	items, ids := []regional[T]{}, []string{}
	silent := false
	for i, name := range names {
		if class := sheaf.ClassOf(failed[i]); ctx.Err() != nil || failed[i] != nil && class == sheaf.Invalid {
			return failed[i] // every region would refuse the request
		}
		silent = silent || failed[i] != nil
		for _, x := range found[i] {
			items, ids = append(items, regional[T]{name, x}), append(ids, l.id(x))
		}
	}
	if len(items) == 0 && l.namespaced && e.warnUnknownNamespace(ctx, here) {
		l.empty = ""
	}
	ok, err := e.shaped(items, ids...)
	if !ok && (len(items) > 0 || !silent) {
		err = l.table(e, items)
	}
	if err != nil {
		return err
	}
	for i, err := range failed {
		if err != nil {
			fmt.Fprintln(e.err, e.colour(e.err, e.noAnswer(names[i], err), red))
		}
	}
	if silent {
		return &outcome{code: ExitAgent}
	}
	return nil
}

// table prints the items of all regions as one table.
func (l list[T]) table(e *env, items []regional[T]) error {
	if l.order != nil {
		slices.SortStableFunc(items, func(a, b regional[T]) int { return l.order(a.item, b.item) })
	}
	rows := [][]string{append([]string{"REGION"}, l.heading...)}
	for _, x := range items {
		rows = append(rows, append([]string{x.region}, l.row(x.item)...))
	}
	return l.print(e, rows)
}

// noAnswer says why a region is missing in a list.
func (e *env) noAnswer(region string, err error) string {
	text := err.Error()
	if !strings.Contains(text, region) {
		text = fmt.Sprintf("region %q: %s", region, text)
	}
	var ours *sheaf.Error
	if errors.As(err, &ours) && ours.Hint != "" {
		text += "\n  " + e.next(ours.Hint)
	}
	return "missing: " + text
}

// warnUnknownNamespace warns if the selected namespace does not exist, and reports whether it did. Agents list no items for it.
func (e *env) warnUnknownNamespace(ctx context.Context, client *api.Client) bool {
	namespace := e.apiConfig().Namespace
	if namespace == "" || namespace == "*" {
		return false
	}
	_, err := client.Namespace(ctx, namespace)
	unknown := sheaf.ClassOf(err) == sheaf.NotFound
	if unknown {
		e.warn(fmt.Sprintf("namespace %q does not exist\n`agent namespace list` lists the namespaces", namespace))
	}
	return unknown
}
