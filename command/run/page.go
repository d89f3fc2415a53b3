package run

import (
	"context"
	"fmt"
	"net/url"
	"strconv"

	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/target"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// pagePath is where an agent serves the web page.
const pagePath = "/ui/"

// withPage calls run. With -ui it prints the address of the page, which every agent serves.
func withPage(ctx context.Context, env target.Env, req *request.Request, run func(target.Env) error) error {
	if !req.Output.Page || req.Output.DryRun {
		return run(env)
	}
	ui := env.UI
	if req.On.Standing {
		if err := printClusterPage(env); err != nil {
			return err
		}
		return run(env)
	}

	address, announcing := "", env
	announcing.WithAgent = func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error {
		return env.WithAgent(ctx, job, opts, func(a *localagent.Agent) error {
			address = a.Address
			fmt.Fprintln(ui.Stderr, "page:", address+pagePath)
			return use(a)
		})
	}
	err := run(announcing)
	isInteractive := output.IsTerminal(ui.Stdout) && output.IsTerminal(ui.Stderr) // a script or a pipe would wait forever
	if address == "" || ctx.Err() != nil || !isInteractive {
		return err
	}
	err = printNow(ui, err)
	if problem := serveEndedRun(ctx, env, address); problem != nil && ctx.Err() == nil {
		ui.Warnf("the page has closed: %v", problem)
	}
	return err
}

func printClusterPage(env target.Env) error {
	client, err := env.Conn.Client()
	if err != nil {
		return err
	}
	conf, query := env.Conn.Config(), url.Values{}
	if conf.Namespace != "" {
		query.Set("namespace", conf.Namespace)
	}
	if conf.Region != "" {
		query.Set("region", conf.Region)
	}
	page := url.URL{Path: pagePath, RawQuery: query.Encode()}
	fmt.Fprintln(env.UI.Stderr, "page:", client.Address()+page.String())
	return nil
}

// serveEndedRun starts the stopped agent again at its address, until ctx is done. It has no drivers, because nobody would collect the
// outputs of a retry.
func serveEndedRun(ctx context.Context, env target.Env, address string) error {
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
	return env.WithAgent(ctx, new(sheaf.Job), opts, func(a *localagent.Agent) error {
		fmt.Fprintf(env.UI.Stderr, "page: %s%srun/%s stays open until Ctrl-C\n", a.Address, pagePath, last.Run)
		<-ctx.Done()
		return nil
	})
}
