package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	pushedOutputs     = 10_000
	pushedBytes       = 1 << 30
	smallPushedTarget = 0.5 // of the rate of a lasting client
	largePushedTarget = 0.7 // of the rate of a drain
)

// push compares the results of a transient client with those of a lasting one. A further client has no drivers, and holds the results.
func (b *bench) push(ctx context.Context) error {
	server, err := b.startCombined(ctx, "drivers = []")
	if err != nil {
		return err
	}
	defer server.stop()
	lasting, err := b.startAgent(ctx, "lasting", harness.ClientBlock(`drivers = ["exec"]`), server.conf.GossipAddress())
	if err != nil {
		return err
	}
	defer lasting.stop()
	large := fmt.Sprintf("yes | head -c %d", b.scaled(pushedBytes))
	if _, err := server.runOutputs(ctx, 1, large); err != nil {
		return err
	}
	drained, err := server.timeDrain(ctx, lasting.conf.Name)
	if err == nil {
		_, err = server.api.DrainNode(ctx, lasting.conf.Name, api.DrainRequest{Cancel: true})
	}
	if err != nil {
		return err
	}
	direct, err := server.runOutputs(ctx, b.scaled(pushedOutputs), "echo small")
	if err != nil {
		return err
	}
	if _, err := server.timeDrain(ctx, lasting.conf.Name); err != nil {
		return err
	}

	token, err := server.api.CreateJoinToken(ctx, api.JoinTokenRequest{Pool: "bench"})
	if err != nil {
		return err
	}
	cmd := exec.Command(b.binary, "pool", "join", "-token-file", "-")
	cmd.Stdin, cmd.Env = strings.NewReader(token.Token), append(os.Environ(), "TMPDIR="+b.root)
	transient, err := harness.StartProcess(cmd, lasting.conf.DataDir+"-transient.log")
	if err != nil {
		return err
	}
	defer transient.Kill()
	_, warmErr := server.runOutputs(ctx, 1, "true")
	pushedLarge, largeErr := server.runOutputs(ctx, 1, large)
	pushed, err := server.runOutputs(ctx, b.scaled(pushedOutputs), "echo small")
	if err := errors.Join(warmErr, largeErr, err); err != nil {
		return err
	}
	b.add(Figure{Key: "push.small", Name: "small outputs through a transient client, vs. a lasting one",
		Value: direct.Seconds() / pushed.Seconds(), Unit: "x", Target: smallPushedTarget})
	b.add(Figure{Key: "push.large", Name: "an output of 1 GiB pushed, vs. drained", Value: drained.Seconds() / pushedLarge.Seconds(),
		Unit:   "x",
		Target: largePushedTarget})
	return nil
}

// runOutputs runs partitions that each write the stdout of a command to an output. It returns the time of the run; for one partition,
// without that of its task.
func (p *process) runOutputs(ctx context.Context, count int, command string) (time.Duration, error) {
	job, err := p.parseNoopJob(ctx, "exec", count,
		fmt.Sprintf("command = \"sh\"\nargs = [\"-c\", \"%s > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX\"]", command))
	if err != nil {
		return 0, err
	}
	job.Copies = 1 // or the drain has nothing to move
	job.Task.Resources.Disk = max(job.Task.Resources.Disk, sheaf.Size(2*pushedBytes/count))
	job.Outputs = []sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError}}
	s, elapsed, err := p.runUntil(ctx, job, watchInterval, func(sheaf.RunSummary) bool { return false })
	if err == nil {
		err = checkComplete(s, count)
	}
	if err != nil || count > 1 {
		return elapsed, err
	}
	only, _, err := p.api.Partition(ctx, string(s.ID), 0, api.Read{})
	if err != nil {
		return 0, err
	}
	return elapsed - only.Ended.Sub(*only.Started), nil
}

// timeDrain drains a node, and returns how long that took.
func (p *process) timeDrain(ctx context.Context, node string) (time.Duration, error) {
	start := time.Now()
	if _, err := p.api.DrainNode(ctx, node, api.DrainRequest{}); err != nil {
		return 0, err
	}
	err := harness.Poll(ctx, harness.PollInterval, func() (bool, error) {
		n, _, err := p.api.Node(ctx, node, api.Read{})
		return n.Drain != nil && n.Drain.Done != nil, err
	})
	return time.Since(start), err
}
