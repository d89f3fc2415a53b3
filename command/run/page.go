package run

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pagePath is where an agent serves the web page.
	pagePath = "/ui/"
	// pageMeta is the key in a job's meta that the page reads, and maxPageMeta limits its value.
	pageMeta    = "agent_run"
	maxPageMeta = 4 << 10
)

// runWithPage is Run with -ui. Every agent serves the page, so it prints the address of the one that has the run.
func (r *Runner) runWithPage(c *cobra.Command, args []string) error {
	if r.outputFlags.dryRun {
		return r.run(c, args)
	}
	if r.taskFlags.on == clusterName {
		client, err := r.Conn.Client()
		if err != nil {
			return err
		}
		query := url.Values{}
		for name, value := range map[string]string{"namespace": r.Conn.Config().Namespace, "region": r.Conn.Config().Region} {
			if value != "" {
				query.Set(name, value)
			}
		}
		fmt.Fprintln(r.UI.Stderr, "page:", client.Address()+(&url.URL{Path: pagePath, RawQuery: query.Encode()}).String())
		return r.run(c, args)
	}
	address, withAgent := "", r.WithAgent
	r.WithAgent = func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error {
		return withAgent(ctx, job, opts, func(a *localagent.Agent) error {
			address = a.Address
			fmt.Fprintln(r.UI.Stderr, "page:", address+pagePath)
			return use(a)
		})
	}
	err := r.run(c, args)
	r.WithAgent = withAgent
	// A script, or the next command of a pipe, would wait forever.
	if address == "" || c.Context().Err() != nil || !output.IsTerminal(r.UI.Stdout) || !output.IsTerminal(r.UI.Stderr) {
		return err
	}
	if err != nil && err.Error() != "" {
		r.UI.Error("error: ", err)
		err = &exit.Error{Code: exit.Code(err)}
	}
	if problem := r.serveEndedRun(c.Context(), address); problem != nil && c.Context().Err() == nil {
		r.UI.Warnf("the page has closed: %v", problem)
	}
	return err
}

// describeForPage records in a job what the user has typed, which the page shows in place of the job's internals.
func (r *Runner) describeForPage(job *sheaf.Job) {
	if !r.outputFlags.page || r.remoteFlags.detach { // after -detach, nothing is written to -o
		return
	}
	typed := map[string]any{"columns": r.command.ColumnTitles(), "command": r.command.Typed(), "out": r.outputFlags.dir,
		"no_memory": r.taskFlags.on == localName && r.taskFlags.memory == 0, "cluster": r.taskFlags.on == clusterName}
	text, _ := json.Marshal(typed) // strings
	if len(text) > maxPageMeta {
		text = []byte("{}")
	}
	setMeta(job, pageMeta, strings.ReplaceAll(string(text), "$", `\u0024`)) // meta is a template
}

// serveEndedRun starts the stopped agent again at its address, until ctx is done. It has no drivers, because nobody would collect the
// outputs of a retry.
func (r *Runner) serveEndedRun(ctx context.Context, address string) error {
	last := statedir.FindLast()
	if last == nil || last.Address != address {
		return sheaf.NotFound.New("only the data of the last local run is kept")
	}
	dir, err := last.Open()
	if err != nil {
		return err
	}
	defer dir.Close()
	u, err := url.Parse(address)
	if err != nil {
		return err
	}
	opts := localagent.Options{DataDir: dir.AgentDir(), NoDrivers: true}
	if opts.HTTPPort, err = strconv.Atoi(u.Port()); err != nil {
		return err
	}
	return r.WithAgent(ctx, new(sheaf.Job), opts, func(a *localagent.Agent) error {
		fmt.Fprintf(r.UI.Stderr, "page: %s%srun/%s stays open until Ctrl-C\n", a.Address, pagePath, last.Run)
		<-ctx.Done()
		return nil
	})
}
