// Package backfill completes slices of a standing pipeline. The leader plans, and this package starts the runs. It stores nothing, so a
// backfill may be killed and repeated.
package backfill

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// window is how many slices are under way together. Each job runs one at a time, so today's run waits for no more than these.
	window       = 4
	pollInterval = 200 * time.Millisecond
	// obstacleDelay is how long an obstacle must last. The leader may be about to remove it.
	obstacleDelay = 5 * time.Second
	// maxStarts bounds the runs of one step: a failing disk may lose its result again and again.
	maxStarts = 3
	// outageTimeout is how long the cluster may be unavailable.
	outageTimeout    = 2 * time.Minute
	progressInterval = 10 * time.Second
)

// Backfill is one command. Set its fields before use.
type Backfill struct {
	UI      *output.UI
	Client  *api.Client
	Job     string
	Request sheaf.BackfillRequest
	// NamespaceFlag selects the job's namespace in the commands of hints. It is empty, or ends with a space.
	NamespaceFlag string
	// Forgotten allows runs for slices that may have been done long ago.
	Forgotten bool
	DryRun    bool

	starts     map[string]int       // by slice and step
	stuckSince map[string]time.Time // by slice
	left       map[string]string    // the obstacle of each slice that was given up
}

// Run returns when each slice is done, or cannot be completed.
func (b *Backfill) Run(ctx context.Context) error {
	plan, err := b.Client.PlanBackfill(ctx, "", b.Job, b.Request)
	if err != nil {
		return err
	}
	if b.DryRun {
		return b.print(plan)
	}
	if i := slices.IndexFunc(plan.Slices, isForgotten); i >= 0 && !b.Forgotten {
		return exit.Usagef("%s may have been done before: the cluster no longer remembers all slices of that age\n"+
			"to run such slices, add -forgotten; -dry-run lists them", describe(plan.Slices[i].Params))
	}
	b.Request.Since, b.starts, b.stuckSince, b.left = plan.Index, map[string]int{}, map[string]time.Time{}, map[string]string{}
	all := values(plan.Slices)
	for todo := b.unfinished(plan.Slices); len(todo) > 0; { // a lookup that was made again outdates slices that were done
		if err := b.complete(ctx, todo, len(all)); err != nil {
			return err
		}
		if plan, err = b.plan(ctx, all); err != nil {
			return err
		}
		todo = b.unfinished(slices.DeleteFunc(slices.Clone(plan.Slices), isForgotten)) // those were just done
	}
	return b.report(plan)
}

func isForgotten(s sheaf.BackfillSlice) bool { return s.Forgotten }

func isDone(s sheaf.BackfillSlice) bool { return len(s.Starts) == 0 && !s.Active && s.Obstacle == "" }

func describe(values sheaf.Params) string { return phrase.Escape(cmp.Or(values.String(), "the job")) }

func values(list []sheaf.BackfillSlice) (all []sheaf.Params) {
	for _, s := range list {
		all = append(all, s.Params)
	}
	return all
}

func (b *Backfill) unfinished(list []sheaf.BackfillSlice) []sheaf.Params {
	return values(slices.DeleteFunc(slices.Clone(list), func(s sheaf.BackfillSlice) bool {
		return isDone(s) || b.left[s.Params.String()] != ""
	}))
}

// outlastOutage repeats a request while the cluster is unavailable, for a while.
func outlastOutage(ctx context.Context, request func() error) error {
	for began := time.Now(); ; {
		err := request()
		if class := sheaf.ClassOf(err); class != sheaf.Unavailable && class != sheaf.NotLeader || time.Since(began) > outageTimeout {
			return err
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

func (b *Backfill) plan(ctx context.Context, list []sheaf.Params) (plan sheaf.BackfillPlan, err error) {
	req := b.Request
	req.Slices = list
	err = outlastOutage(ctx, func() (err error) {
		plan, err = b.Client.PlanBackfill(ctx, "", b.Job, req)
		return err
	})
	return plan, err
}

// complete works through some slices in order.
func (b *Backfill) complete(ctx context.Context, todo []sheaf.Params, total int) error {
	for shown := time.Now(); len(todo) > 0; {
		current := todo[:min(len(todo), window)]
		plan, err := b.plan(ctx, current)
		if err != nil {
			return err
		}
		started := map[string]bool{}
		for _, s := range plan.Slices {
			if err := b.advance(ctx, s, started); err != nil {
				return err
			}
		}
		if time.Since(shown) > progressInterval {
			shown = time.Now()
			b.UI.Notef("%d of %d done; now at %s", total-len(todo)-len(b.left), total, describe(current[0]))
		}
		todo = append(b.unfinished(plan.Slices), todo[len(current):]...)
		if err := wait.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// advance starts what a slice needs, or gives it up. started has the steps that other slices of the same plan have started.
func (b *Backfill) advance(ctx context.Context, s sheaf.BackfillSlice, started map[string]bool) error {
	key, obstacle, isActive := s.Params.String(), s.Obstacle, s.Active
	for _, start := range s.Starts {
		step := start.Job + " " + start.Params.String()
		if !started[step] && b.starts[key+step] >= maxStarts {
			obstacle = fmt.Sprintf("job %q is still %s after %d runs", start.Job, start.Reason, maxStarts)
			continue
		}
		if !started[step] {
			err := b.start(ctx, start)
			if class := sheaf.ClassOf(err); err != nil && (class == sheaf.Conflict || class == sheaf.Invalid) {
				obstacle = err.Error()
				continue
			} else if err != nil {
				return err
			}
			b.starts[key+step]++
		}
		started[step], isActive = true, true
	}
	switch {
	case isActive || obstacle == "":
		delete(b.stuckSince, key)
	case b.stuckSince[key].IsZero():
		b.stuckSince[key] = time.Now()
	case time.Since(b.stuckSince[key]) > obstacleDelay:
		b.left[key] = obstacle
	}
	return nil
}

func (b *Backfill) start(ctx context.Context, start sheaf.BackfillStart) error {
	req := api.StandingStart{ID: api.NewRunID(start.Job), Slice: start.Params}
	return outlastOutage(ctx, func() error {
		_, err := b.Client.StartStanding(ctx, "", start.Job, req)
		return err
	})
}

// print lists the slices of a plan that are not done.
func (b *Backfill) print(plan sheaf.BackfillPlan) error {
	open := slices.DeleteFunc(plan.Slices, isDone)
	var names []string
	for _, s := range open {
		names = append(names, describe(s.Params))
	}
	if ok, err := b.UI.Encode(open, names...); ok {
		return err
	}
	for i, s := range open {
		for _, start := range s.Starts {
			if s.Forgotten && start.Reason == string(sheaf.SliceMissing) {
				start.Reason += " or forgotten"
			}
			b.UI.Printf("%s: start %s (%s)\n", names[i], start.Job, start.Reason)
		}
		if s.Obstacle != "" || len(s.Starts) == 0 {
			b.UI.Printf("%s not done: %s\n", names[i], phrase.Escape(cmp.Or(s.Obstacle, "it waits for other runs")))
		}
		for _, kept := range s.Kept {
			b.UI.Hintf("%s reads the earlier result of %s; after a repair of its data, repeat that first: %s", names[i], kept.Job,
				b.startCommand(kept))
		}
	}
	return nil
}

func (b *Backfill) startCommand(start sheaf.BackfillStart) string {
	command := "agent standing start " + b.NamespaceFlag + start.Job
	for _, name := range slices.Sorted(maps.Keys(start.Params)) {
		command += " -param " + phrase.ShellQuote(name+"="+start.Params[name])
	}
	return command
}

// report lists the slices that are left.
func (b *Backfill) report(last sheaf.BackfillPlan) error {
	left := []sheaf.BackfillSlice{}
	for _, s := range last.Slices {
		if obstacle := b.left[s.Params.String()]; obstacle != "" && !isDone(s) {
			left = append(left, sheaf.BackfillSlice{Params: s.Params, Obstacle: obstacle, Kept: s.Kept})
		}
	}
	if err := b.print(sheaf.BackfillPlan{Slices: left}); err != nil || len(left) == 0 {
		return err
	}
	return exit.Errorf(exit.RunFailed, "%d of %d not done\nfix the cause and repeat this command, or use `agent standing skip`",
		len(left), len(last.Slices))
}
