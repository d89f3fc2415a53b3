package command

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// pageFlags are the flags of every list command.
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

func (p *pageFlags) read() api.Read {
	q := url.Values{}
	if p.filter != "" {
		q.Set("filter", p.filter)
	}
	if p.perPage > 0 {
		q.Set("per_page", strconv.Itoa(p.perPage))
	}
	if p.token != "" {
		q.Set("next_token", p.token)
	}
	return api.Read{Params: q}
}

// manyItems is the size of the pages of a list that is read to its end: some 500 KB.
const manyItems = 1000

// pages returns a whole list, or one page if -per-page is set.
func pages[T any](e *env, p pageFlags, more url.Values, list func(api.Read) ([]T, api.Meta, error)) ([]T, error) {
	all := []T{}
	err := eachPage(e, p, more, list, func(page []T) error {
		all = append(all, page...)
		return nil
	})
	return all, err
}

// eachPage is like pages, for lists that may not fit into memory.
func eachPage[T any](e *env, p pageFlags, more url.Values, list func(api.Read) ([]T, api.Meta, error), each func([]T) error) error {
	if p.perPage < 0 {
		return usage("-per-page %d: must be at least 1", p.perPage)
	}
	r := p.read()
	if p.perPage == 0 {
		r.Params.Set("per_page", strconv.Itoa(manyItems))
	}
	for k, v := range more {
		r.Params[k] = v
	}
	for {
		page, m, err := list(r)
		if err == nil {
			err = each(page)
		}
		if err != nil || m.NextToken == "" {
			return err
		}
		if p.perPage > 0 {
			e.hint("for the next page, add -page-token %s", m.NextToken)
			return nil
		}
		r.Params.Set("next_token", m.NextToken)
	}
}

func (e *env) jobList() *cobra.Command {
	var p pageFlags
	c := &cobra.Command{
		Use: "list", Short: "List runs", Long: "Lists runs, newest first; with -json, -t, -q or -per-page, in the order of their IDs.\n\n" +
			exitHelp, Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			l := list[sheaf.RunStub]{
				namespaced: true,
				page:       &p, heading: []string{"ID", "STATUS", "DONE", "OF", "FAILED", "SUBMITTED"},
				empty: "no runs yet; start one: agent job run FILE",
				read: func(ctx context.Context, client *api.Client) ([]sheaf.RunStub, error) {
					return pages(e, p, nil, func(r api.Read) ([]sheaf.RunStub, api.Meta, error) { return client.Runs(ctx, r) })
				},
				id: func(r sheaf.RunStub) string { return string(r.ID) },
				row: func(r sheaf.RunStub) []string {
					return []string{string(r.ID), statusText(r), strconv.Itoa(done(r.Partitions)), strconv.Itoa(r.Partitions.Total),
						strconv.Itoa(r.Partitions.Failed), roundDuration(time.Since(r.Submitted)).String() + " ago"}
				},
			}
			if row := l.row; e.apiConfig().Namespace == "*" {
				l.heading = append([]string{"NAMESPACE"}, l.heading...)
				l.row = func(r sheaf.RunStub) []string { return append([]string{r.Namespace}, row(r)...) }
			}
			if p.perPage == 0 {
				l.order = func(a, b sheaf.RunStub) int { return b.Submitted.Compare(a.Submitted) }
			}
			return l.run(c.Context(), e)
		},
	}
	p.bind(c)
	return c
}

func (e *env) jobInspect() *cobra.Command {
	return &cobra.Command{
		Use: "inspect JOB", Short: "Show a run and its job as JSON", Long: "Prints a run and its complete job as JSON.\n\n" + exitHelp,
		Args: args(1, "one run"),
		RunE: e.withRun(func(ctx context.Context, client *api.Client, run string) error {
			got, _, err := client.Run(ctx, run, api.Read{})
			if err != nil {
				return err
			}
			if e.template == "" && !e.quiet {
				e.json = true
			}
			_, err = e.shaped(got, string(got.ID))
			return err
		}),
	}
}
