package command

import (
	"context"
	"os"
	"os/signal"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/runner"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/target/kubernetes"
	"github.com/sheaf-run/agent/command/target/slurm"
	"github.com/sheaf-run/agent/command/target/ssh"
)

// targets are the values of -on. Each function adds the flags of its target, and describes it.
var targets = []func(*pflag.FlagSet) target.Kind{
	target.LocalKind,
	ssh.Kind,
	slurm.Kind,
	kubernetes.Kind,
	target.StandingKind,
}

// targetEnv returns what targets need of a command.
func (e *env) targetEnv(flags *pflag.FlagSet) target.Env {
	return target.Env{UI: e.ui, Flags: flags, Builder: newBuilder(e), Conn: e.conn, WithAgent: e.withAgent, Linger: e.linger,
		HiddenDir: hiddenDir}
}

// hiddenDir is that of [target.Env].
func hiddenDir(name string) (path string, remove func(), err error) {
	dir := outdir.New(".")
	if err := dir.Open(); err != nil {
		return "", nil, err
	}
	return dir.Hidden(name), func() { _ = dir.Close() }, nil // otherwise the next run removes it
}

// linger is that of [target.Env].
func (e *env) linger(ctx context.Context) (done func()) {
	e.hostsAgent.Store(true)
	context.AfterFunc(ctx, func() { signal.Reset(os.Interrupt) }) // a second Ctrl-C ends long downloads
	return localagent.TerminateOnHangup()
}

// newRunner returns a runner in the style of `agent job run`, for the standing cluster.
func newRunner(e *env) *runner.Runner {
	return &runner.Runner{Env: e.targetEnv(nil), Style: runner.JobRun, On: target.StandingTraits}
}
