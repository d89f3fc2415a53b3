package local

import (
	"context"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// checkFit returns an error if this machine cannot give a task what the flags request. The run would wait forever.
func checkFit(ctx context.Context, client *api.Client, req *request.Request, job *sheaf.Job) error {
	f := &req.Tasks
	if cores := localagent.Cores(); f.Jobs == 0 && f.Cores > cores {
		return exit.Errorf(exit.Unplaced, "-cores %d: you may use only %s of this machine\nlower -cores, or add -j 1 to run anyway",

			f.Cores, phrase.Count(cores, "core"))
	}
	probe := *job // without the rows, which may be many
	probe.Count, probe.Split, probe.Inputs = 1, nil, nil
	probe.Task.Env, probe.Task.Worker = nil, nil
	probe.Task.Config = map[string]any{"command": "true"}
	req.Image.Apply(&probe, req.Image.Driver, nil)
	placement, err := client.Plan(ctx, probe)
	if err != nil {
		return err
	}
	var requests []string
	if f.Memory > 0 {
		requests = append(requests, "-memory "+f.MemoryText)
	}
	if f.GPUs > 0 {
		requests = append(requests, fmt.Sprint("-gpus ", f.GPUs))
	}
	if placement.Eligible > 0 || len(requests) == 0 {
		return plan.CheckPlacement(placement)
	}
	message := "this machine cannot run a task with " + strings.Join(requests, " and ")
	for _, reason := range placement.Obstacles {
		message += "\n  " + phrase.Escape(reason.What)
	}
	return &exit.Error{Code: exit.Unplaced, Msg: message}
}
