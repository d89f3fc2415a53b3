package target

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/target/unfinished"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// StandingTraits are those of the cluster that the connection flags select.
var StandingTraits = Traits{Name: "cluster", Remote: true, Standing: true}

// StandingKind returns the row of that cluster.
func StandingKind(*pflag.FlagSet) Kind {
	return Kind{Traits: StandingTraits, New: func(env Env, _ Settings, _ string) (Target, error) { return Standing{env}, nil }}
}

// Standing is a cluster that outlives the command.
type Standing struct{ Env Env }

// Slots implements [Target].
func (Standing) Slots() (int, bool) { return 0, false }

// Connect implements [Target]. It first stops the runs that a killed command has left: their later jobs would undo the work of this one.
func (t Standing) Connect(ctx context.Context, work Work, use func(Connection) error) error {
	first := new(sheaf.Job)
	if work.Jobs != nil {
		first = work.Jobs[0]
	}
	client, err := t.Env.Conn.HomeClient(ctx, first)
	if err != nil {
		return err
	}
	c := standingConnection{env: t.Env, client: client, tracker: unfinished.Open(work.State)}
	StopUnfinished(ctx, t.Env, c.tracker, first.Namespace)
	return use(c)
}

// Attach returns the connection of a command that has its client already.
func (t Standing) Attach(client *api.Client) Connection {
	return standingConnection{env: t.Env, client: client}
}

// StopUnfinished stops the runs of a killed command, whose results nobody collects. The tracker then lists runs of the cluster that env
// selects.
func StopUnfinished(ctx context.Context, env Env, tracker *unfinished.Tracker, namespace string) {
	conf := env.Conn.Config()
	old := tracker.Reset(unfinished.Runs{Address: conf.Address, Region: conf.Region, Namespace: namespace})
	isElsewhere := old.Address != conf.Address || old.Namespace != namespace
	stop := func(id string) error {
		client, err := env.Conn.RegionClient(old.Region)
		if err != nil {
			return err
		}
		if isElsewhere { // Stop takes a missing run for an ended one
			if _, _, err := client.Summary(ctx, id, api.Read{}); err != nil {
				return err
			}
		}
		return Stop(ctx, client, id)
	}
	for _, id := range slices.Backward(old.IDs) {
		if err := stop(string(id)); err != nil {
			env.UI.Warnf("run %s of a killed command may continue, in namespace %q at %s: %v",
				phrase.Escape(string(id)), old.Namespace, phrase.Escape(cmp.Or(old.Address, "the default address")), err)
		}
	}
}

type standingConnection struct {
	env     Env
	client  *api.Client
	tracker *unfinished.Tracker // may be nil
}

func (c standingConnection) Client() *api.Client { return c.client }

func (standingConnection) Agent() *localagent.Agent { return nil }

func (c standingConnection) Submit(ctx context.Context, req api.SubmitRequest) (api.SubmitReply, error) {
	if err := c.tracker.Add(req.ID); err != nil {
		c.env.UI.Warnf("if this command is killed, stop run %s yourself: %v", req.ID, err)
	}
	return submit(ctx, c.env, c.client, req)
}

func (c standingConnection) SetLast(run sheaf.RunStub) { c.env.Conn.SaveLastRun(run) }

func (c standingConnection) While(ctx context.Context, use func(context.Context) error) error {
	ctx, stop := progress.OutlastOutages(ctx, c.env.UI, c.client)
	defer stop()
	return use(ctx)
}

func (c standingConnection) Flush(ctx context.Context, runs ...sheaf.RunID) {
	evictAll(ctx, c.env.UI, c.client, runs)
}

func (c standingConnection) NoteEnd() error {
	c.tracker.Clear()
	return nil
}
