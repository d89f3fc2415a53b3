package main

import (
	"context"
	"fmt"
	"os"
)

const (
	directObjects, directObjectBytes = 96, 1_000_000
	// directTarget is the time of eight nodes, in times that of two.
	directTarget = 0.35
	// relayedTarget is the percentage of the outputs that may cross the link of the user, or that of the leader and holder.
	relayedTarget = 2
)

// bucketOutputs are outputs of equal size that go to a prefix of the bucket.
type bucketOutputs struct {
	prefix      string
	count, size int
}

func (o bucketOutputs) bytes() float64 { return float64(o.count) * float64(o.size) }

// check counts the objects, and removes them.
func (o bucketOutputs) check() string {
	return fmt.Sprintf("cd ~/s3/lake; test $(find %s -size %dc | wc -l) = %d; rm -r %[1]s", o.prefix, o.size, o.count)
}

// command writes the outputs with agent run.
func (o bucketOutputs) command(flags string) lanWork {
	const command = "$agent run %s -sweep i=1..%d -o s3://lake/%s -- ': {i}; head -c %d /dev/zero > {out}'"
	return lanWork{check: o.check(), run: fmt.Sprintf(command, flags, o.count, o.prefix, o.size)}
}

// job publishes the outputs with direct.
func (o bucketOutputs) job() lanWork {
	return lanWork{check: o.check(), run: jobScript(o.prefix, fmt.Sprint("count = ", o.count), `output "out" {}`,
		fmt.Sprintf("task \"t\" {\nresources { disk = %d }\n}", o.size>>20+1),
		fmt.Sprintf("publish {\nto = \"s3://lake/%s\"\ndirect = true\n}", o.prefix),
		fmt.Sprintf(`shell = "head -c %d /dev/zero > out/${partition.index}"`, o.size))}
}

// relayed returns the percentage of the outputs that has crossed the busier link of the user's and the server's.
func (o bucketOutputs) relayed(t traffic) float64 {
	return 100 * max(t.sent[userHost]+t.received[userHost], t.sent[serverHost]+t.received[serverHost]) / o.bytes()
}

// direct measures how borrowed machines gain from sending their outputs themselves.
func (b *bench) direct(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	o := bucketOutputs{"out", s.scaled(directObjects), directObjectBytes}
	for _, kind := range []struct {
		key, name string
		start     func(*lan, context.Context) error
		work      func(*lan) lanWork
	}{
		{"direct.ssh", "-direct over SSH", (*lan).startSSH, func(l *lan) lanWork { return o.command("-direct " + l.onSSH()) }},
		{"direct.pool", "direct on a pool", (*lan).startPool, func(*lan) lanWork { return o.job() }},
	} {
		seconds, relayed := map[int]float64{}, 0.0
		for _, nodes := range clusterSizes {
			l, err := s.startLANWith(ctx, "agent", lanOptions{nodes: nodes, rate: linkRate, start: kind.start})
			if err != nil {
				return err
			}
			t, err := l.measure(ctx, kind.work(l))
			if l.stop(); err != nil {
				return fmt.Errorf("%s, %d nodes: %w", kind.name, nodes, err)
			}
			seconds[nodes], relayed = t.seconds, max(relayed, o.relayed(t))
			b.add(Figure{Name: fmt.Sprintf("%d nodes: %.0f MB with %s", nodes, o.bytes()/1e6, kind.name), Value: t.seconds, Unit: "s",
				AtMost: true, Limit: o.bytes() / float64(nodes) / linkRate, LimitName: "an even share"})
		}
		b.add(Figure{Key: kind.key, Name: kind.name + " on 8 nodes, in times 2 nodes", Value: seconds[8] / seconds[2], Unit: "x",
			Target: directTarget, AtMost: true})
		b.add(Figure{Key: kind.key + ".relayed", Name: kind.name + ": carried by the user, or by leader and holder", Value: relayed,
			Unit: "%", Target: relayedTarget, AtMost: true})
	}
	return s.directMemory(ctx)
}

// directMemory compares a node's peak memory for one object, and then for a larger one. Both fill the buffers for parts.
func (s shellBench) directMemory(ctx context.Context) error {
	l, err := s.startLANWith(ctx, "agent", lanOptions{nodes: 1, start: (*lan).startPool})
	if err != nil {
		return err
	}
	defer l.stop()
	var peaks []float64
	for i, size := range []int{1e9, 4e9} {
		if _, err := l.measure(ctx, bucketOutputs{fmt.Sprint("large", i), 1, s.scaled(size)}.job()); err != nil {
			return err
		}
		peak, err := sumProcField(l.daemons[len(l.daemons)-1].PID(), "status", "VmHWM:")
		if err != nil {
			return err
		}
		peaks = append(peaks, megabytes(peak))
	}
	s.add(Figure{Key: "direct.memory", Name: "a node's memory for an object of 4 GB, in times that for 1 GB", Value: peaks[1] / peaks[0],
		Unit: "x", Target: 1.2, AtMost: true, Detail: fmt.Sprintf("%.0f and %.0f MB", peaks[1], peaks[0])})
	return nil
}
