package main

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/e2e/rig/plot"
)

const (
	// linkRate is in bytes a second. It is so low that 16 nodes on one machine wait for their links, and not for the CPUs.
	linkRate = 500_000
	// taskDelay keeps nodes from working in lockstep, which would place partitions near their inputs by accident.
	taskDelay = "sleep 0.$((RANDOM % 3 + 1)); "
	// daskPython turns off the memory manager, which would drop the model's copies, and most of what idle workers compute.
	daskPython = "exec env DASK_DISTRIBUTED__{SCHEDULER__ACTIVE_MEMORY_MANAGER__START=False,WORKER__PROFILE__ENABLED=False," +
		"ADMIN__TICK__INTERVAL=1s,COMM__TIMEOUTS__CONNECT=200s} " + debianPython
)

var clusterSizes = []int{2, 4, 8, 16}

//go:embed dasknetwork.py
var daskNetworkProgram string

// clusterTraffic is the measurements on one size of cluster.
type clusterTraffic struct {
	nodes                                                           int
	dataBytes, modelBytes, stdoutBytes                              float64
	read, stdout, publish, model, pipeline, daskModel, daskPipeline traffic
}

// shareSeconds is how long a link needs for an even share of the data.
func (c clusterTraffic) shareSeconds() float64 { return c.dataBytes / float64(c.nodes) / linkRate }

// network measures how work that waits for links gains from more nodes.
func (b *bench) network(ctx context.Context) error {
	needed := []dependency{{"tc", "iproute2"}, {"nft", "nftables"}, {"dask-scheduler", "python3-distributed"}}
	if err := checkInstalled(needed, exec.LookPath); err != nil {
		return err
	}
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	bySize := map[int]clusterTraffic{}
	for _, nodes := range clusterSizes {
		if bySize[nodes], err = s.measureCluster(ctx, nodes); err != nil {
			return fmt.Errorf("%d nodes: %w", nodes, err)
		}
		b.addTraffic(bySize[nodes])
	}
	b.add(Figure{Key: "network.publish", Name: "publish on 8 nodes, in times 4 nodes", Unit: "x", Target: 0.7, AtMost: true,
		Value: bySize[8].publish.seconds / bySize[4].publish.seconds})
	if b.networkPlot == "" {
		return nil
	}
	return os.WriteFile(b.networkPlot, drawNetwork(bySize), 0o644)
}

func (s shellBench) measureCluster(ctx context.Context, nodes int) (clusterTraffic, error) {
	files := func(name string) dataset { return dataset{name, s.scaled(128), 1, 250_000, taskDelay, oneCopy} }
	data, logs := files("data"), dataset{"logs", s.scaled(64), 1, 200_000, taskDelay, ""}
	model := dataset{"model", 1, 1, s.scaled(8_000_000), taskDelay, oneCopy} // as in Dask
	c := clusterTraffic{nodes: nodes, dataBytes: float64(data.bytes()), modelBytes: float64(model.size), stdoutBytes: float64(logs.bytes())}
	l, err := s.startLAN(ctx, "agent", nodes, linkRate)
	if err != nil {
		return c, err
	}
	defer l.stop()
	measure := func(w lanWork) (t traffic) {
		if err == nil {
			t, err = l.measureAlone(ctx, w)
		}
		return t
	}
	c.read = measure(data.read())
	c.stdout, c.publish = measure(logs.stdout()), measure(files("published").publish())
	c.model, c.pipeline = measure(model.model(nodes)), measure(data.pipeline())
	if err != nil {
		return c, err
	}
	if copies := c.model.betweenNodes / c.modelBytes; copies < float64(nodes-1) {
		return c, fmt.Errorf("got %.1f copies of the model, want one for each of the %d other nodes", copies, nodes-1)
	}
	ctx, killDask := context.WithCancel(ctx) // its workers are slow to stop
	defer killDask()
	err = l.startDask(ctx)
	c.daskPipeline, c.daskModel = measure(data.dask("pipeline", nodes)), measure(model.dask("model", nodes))
	return c, err
}

func (l *lan) startDask(ctx context.Context) error {
	role := "scheduler"
	for host := serverHost; host < len(l.hosts); host++ {
		script := fmt.Sprintf("%s -m distributed.cli.dask_%s --host %s --no-dashboard", daskPython, role, hostAddress(host))
		if _, err := l.startDaemon(ctx, host, script); err != nil {
			return err
		}
		role = fmt.Sprintf("worker %s:8786 --nthreads %d --no-nanny", hostAddress(serverHost), nodeSlots)
	}
	return nil
}

func (d dataset) dask(work string, nodes int) lanWork {
	script := func(step string) string {
		return fmt.Sprintf("%s - %s:8786 %d %s %d %d <<'END'\n%sEND", daskPython, hostAddress(serverHost), nodes, step, d.tasks, d.size,
			daskNetworkProgram)
	}
	return lanWork{prepare: script("produce"), run: script(work), printsSeconds: true}
}

// addTraffic records the figures of a cluster. The model has goals on all sizes, and the other works on 4 and 8 nodes.
func (b *bench) addTraffic(c clusterTraffic) {
	copySeconds, received := c.modelBytes/linkRate, c.model.received[firstNode:]
	holder := firstNode + slices.Index(received, slices.Min(received))
	for _, f := range []Figure{
		{Key: "network.read", Name: "read 32 MB from a bucket", Value: c.read.seconds, Unit: "s", Target: 1.25 * c.shareSeconds(),
			Limit: c.shareSeconds(), LimitName: "an even share"},
		{Key: "network.stdout", Name: "times that the server receives stdout", Value: c.stdout.received[serverHost] / c.stdoutBytes,
			Unit: "x", Target: 1.2, Detail: formatAmount(c.stdout.seconds, "s")},
		{Name: "publish 32 MB", Value: c.publish.seconds, Unit: "s", Limit: c.shareSeconds(), LimitName: "an even share"},
		{Key: "network.publish.share", Name: "bytes from the busiest node, divided by the average", Unit: "x", Target: 1.5,
			Value: slices.Max(c.publish.sent[firstNode:]) * float64(c.nodes) / c.dataBytes},
		{Key: "network.model", Name: "a model of 8 MB for all tasks", Value: c.model.seconds, Unit: "s", Target: 1.5 * copySeconds,
			Limit: copySeconds, LimitName: "one copy"},
		{Name: "the model with Dask", Value: c.daskModel.seconds, Unit: "s",
			Detail: fmt.Sprintf("the busiest node sends %.1f copies", slices.Max(c.daskModel.sent[firstNode:])/c.modelBytes)},
		{Key: "network.model.holder", Name: "copies that the model's holder sends", Value: c.model.sent[holder] / c.modelBytes, Unit: "x",
			Target: 1.3},
		{Key: "network.pipeline", Name: "moved by a pipeline's second step", Value: 100 * c.pipeline.betweenNodes / c.dataBytes, Unit: "%",
			Target: 10, Detail: formatAmount(c.pipeline.seconds, "s")},
		{Name: "moved by that step with Dask", Value: 100 * c.daskPipeline.betweenNodes / c.dataBytes, Unit: "%",
			Detail: formatAmount(c.daskPipeline.seconds, "s")},
	} {
		if c.nodes != 4 && c.nodes != 8 && !strings.HasPrefix(f.Key, "network.model") {
			f.Key, f.Target = "", 0
		}
		f.Name, f.AtMost = fmt.Sprintf("%d nodes: %s", c.nodes, f.Name), true
		b.add(f)
	}
}

// drawNetwork plots seconds by nodes.
func drawNetwork(bySize map[int]clusterTraffic) []byte {
	panels := []plot.Panel{
		{Title: "Seconds for 32 MB from or to a bucket", Lines: []plot.Line{{Name: "read"}, {Name: "publish"}, {Name: "ideal"}}},
		{Title: "Seconds for a model of 8 MB on all nodes", Lines: []plot.Line{{Name: "model"}, {Name: "model, Dask"}, {Name: "ideal"}}},
	}
	for _, nodes := range clusterSizes {
		c, x := bySize[nodes], float64(nodes)
		for i, seconds := range [][]float64{
			{c.read.seconds, c.publish.seconds, c.shareSeconds()},
			{c.model.seconds, c.daskModel.seconds, c.modelBytes / linkRate},
		} {
			p := &panels[i]
			p.XLabel = "nodes, each with a link of 0.5 MB/s"
			p.X = plot.Scale{From: float64(clusterSizes[0]), To: x, Log: true, Ticks: append(p.X.Ticks, x)}
			p.Y = plot.Steps(10, max(p.Y.To, slices.Max(seconds)))
			for k, y := range seconds {
				p.Lines[k].Points = append(p.Lines[k].Points, [2]float64{x, y})
			}
		}
	}
	return plot.SVG(panels)
}
