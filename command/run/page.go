package run

import (
	"context"
	"fmt"
	"net/url"
	"strconv"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// pagePath is where an agent serves the web page.
	pagePath = "/ui/"
	// runPagePath precedes the ID of a run, or the name of a job for its latest run.
	runPagePath = pagePath + "run/"
)

// withPage calls run. With -ui it prints the address of the run's page, which every agent serves.
func withPage(ctx context.Context, env target.Env, req *request.Request, run func(target.Env) error) error {
	if !req.Output.Page || req.Output.DryRun {
		return run(env)
	}
	ui, address, announcing := env.UI, "", env
	showsList := req.Feed || req.Jobspec.File != "" || req.Background // there are several runs, or this process submits none
	if !showsList && !req.On.Local {
		announcing.OnSubmit = func(client *api.Client, id sheaf.RunID) {
			printPage(env, req, client.Address(), runPagePath+string(id))
		}
	}
	if req.On.Standing {
		if showsList {
			client, err := env.Conn.Client()
			if err != nil {
				return err
			}
			printPage(env, req, client.Address(), pagePath)
		}
		return run(announcing)
	}

	announcing.WithAgent = func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error {
		return env.WithAgent(ctx, job, opts, func(a *localagent.Agent) error {
			address = a.Address
			if showsList {
				printPage(env, req, address, pagePath)
			} else if req.On.Local { // the agent has only this job, so its name is enough
				printPage(env, req, address, runPagePath+job.Name)
			}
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

// printPage prints the address of a view, with the namespace and the region if it is on a standing cluster.
func printPage(env target.Env, req *request.Request, address, path string) {
	query := url.Values{}
	if req.On.Standing {
		conf := env.Conn.Config()
		if conf.Namespace != "" {
			query.Set("namespace", conf.Namespace)
		}
		if conf.Region != "" {
			query.Set("region", conf.Region)
		}
	}
	page := url.URL{Path: path, RawQuery: query.Encode()}
	fmt.Fprintln(env.UI.Stderr, "page:", address+page.String())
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
		fmt.Fprintf(env.UI.Stderr, "page: %s%s%s stays open until Ctrl-C\n", a.Address, runPagePath, last.Run)
		<-ctx.Done()
		return nil
	})
}
