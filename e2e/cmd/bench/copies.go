package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	copiesPartitions = 3_000
	copiesPairs      = 5
	oneCopy          = "copies = 1"
)

// keepTargets are the seconds until 32 MB are on two nodes, by the number of nodes.
var keepTargets = map[int]float64{2: 40, 4: 21, 8: 12.5, 16: 7}

// copies compares the default with `copies = 1`, on a server and two clients.
func (b *bench) copies(ctx context.Context) error {
	server, err := b.startAgent(ctx, "server", harness.ServerBlock())
	if err != nil {
		return err
	}
	defer server.stop()
	for _, name := range []string{"first", "second"} {
		client, err := b.startAgent(ctx, name, harness.ClientBlock(`drivers = ["exec"]`), server.conf.GossipAddress())
		if err != nil {
			return err
		}
		defer client.stop()
	}
	if err := harness.Poll(ctx, harness.PollInterval, func() (bool, error) {
		nodes, _, err := server.api.Nodes(ctx, api.Read{Params: map[string][]string{"filter": {`status == "ready"`}}})
		return len(nodes) == 2, err
	}); err != nil {
		return fmt.Errorf("wait for the clients: %w", err)
	}
	for _, w := range []struct {
		key, name, config  string
		outputs            []sheaf.Output
		extraMs, rateShare float64
	}{
		{"true", "/bin/true", `command = "/bin/true"`, nil, 5, 0.95},
		{"small", "an output of 1 kB", `command = "sh"
			args = ["-c", "printf %01000d 0 > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX"]`,
			[]sheaf.Output{{Name: "out", Path: "/out", Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError}}, 8, 0.9},
	} {
		job, err := server.parseNoopJob(ctx, "exec", 1, w.config)
		if err != nil {
			return err
		}
		job.Outputs = w.outputs
		one, two, err := server.timeCopies(ctx, job, b.scaled(latencyRuns/5), 0)
		if err != nil {
			return err
		}
		b.add(Figure{Key: "copies.latency." + w.key, Name: w.name + ": one partition until success, with two copies", Unit: "ms",
			Value: milliseconds(two), Target: milliseconds(one) + b.timeTarget(w.extraMs), AtMost: true,
			Limit: milliseconds(one), LimitName: oneCopy})
		job.Count = b.scaled(copiesPartitions)
		if one, two, err = server.timeCopies(ctx, job, b.scaled(copiesPairs), harness.PollInterval); err != nil {
			return err
		}
		limit := float64(job.Count) / one.Seconds()
		b.add(Figure{Key: "copies.rate." + w.key, Name: w.name + ": tasks with two copies", Unit: "/s",
			Value: float64(job.Count) / two.Seconds(), Target: w.rateShare * limit, Limit: limit, LimitName: oneCopy})
	}
	return nil
}

// timeCopies runs a job with one copy and with two, in alternating pairs, and returns the medians. interval is that of watch.
func (p *process) timeCopies(ctx context.Context, job sheaf.Job, pairs int, interval time.Duration) (one, two time.Duration, err error) {
	var all [2][]time.Duration
	for i := range 2 * pairs {
		k := (i + i/2) % 2
		job.Copies = k + 1
		elapsed, err := p.runJob(ctx, job, interval, nil)
		if err != nil {
			return 0, 0, err
		}
		all[k] = append(all[k], elapsed)
	}
	return median(all[0]), median(all[1]), nil
}

// keep measures how long results take to reach a second node over slow links.
func (b *bench) keep(ctx context.Context) error {
	if err := checkInstalled([]dependency{{"tc", "iproute2"}, {"nft", "nftables"}}, exec.LookPath); err != nil {
		return err
	}
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	for _, nodes := range clusterSizes {
		if err := s.measureKeep(ctx, nodes); err != nil {
			return fmt.Errorf("%d nodes: %w", nodes, err)
		}
	}
	return nil
}

func (s shellBench) measureKeep(ctx context.Context, nodes int) error {
	l, err := s.startLAN(ctx, "agent", nodes, linkRate)
	if err != nil {
		return err
	}
	defer l.stop()
	d := dataset{name: "kept", tasks: s.scaled(128), files: 1, size: 250_000}
	one, err := l.measureAlone(ctx, lanWork{run: d.produce(oneCopy)})
	if err != nil {
		return err
	}
	two, err := l.measureAlone(ctx, lanWork{run: d.produce("")})
	if err != nil {
		return err
	}
	size, name := float64(d.bytes()), fmt.Sprintf("%d nodes: ", nodes)
	if two.betweenNodes < size {
		return fmt.Errorf("got %.0f bytes between the nodes, want a copy of %.0f", two.betweenNodes, size)
	}
	s.add(Figure{Key: "keep", Name: name + "keep 32 MB on two nodes", Value: two.seconds, Unit: "s", AtMost: true,
		Target: keepTargets[nodes], Limit: size / float64(nodes) / linkRate, LimitName: "an even share",
		Detail: "with " + oneCopy + ": " + formatAmount(one.seconds, "s")})
	s.add(Figure{Key: "keep.bytes", Name: name + "bytes between nodes, in times the result", Value: two.betweenNodes / size, Unit: "x",
		Target: 1.08 + 300/float64(d.size), AtMost: true})
	return nil
}
