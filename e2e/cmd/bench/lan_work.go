package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// lanWork is scripts, of which only run is measured. The others run on the bucket's host, whose link has no cap.
type lanWork struct {
	prepare, run, check string
	printsSeconds       bool // run times itself, to leave out the start of Python
}

// dataset describes the random files of a work.
type dataset struct {
	name               string // unique in a cluster
	tasks, files, size int    // files is for each task
	delay              string // begins each task
	setting            string // of the job that prepares them for another
}

func (d dataset) bytes() int { return d.tasks * d.files * d.size }

func jobScript(name string, settings ...string) string {
	return fmt.Sprintf("echo 'job %q {\n%s\n}' > ~/job.hcl; exec $agent job run -cores 1 ~/job.hcl", name, strings.Join(settings, "\n"))
}

// produce returns a job that writes the files. The order of their names does not tell which node has them.
func (d dataset) produce(setting string) string {
	return jobScript(d.name, fmt.Sprint("count = ", d.tasks), `output "out" {}`, setting,
		fmt.Sprintf(`shell = "%shead -c %d /dev/urandom | split -b %d - out/$RANDOM-${partition.index}-"`, d.delay, d.files*d.size, d.size))
}

// consume returns a job with a task for each file.
func (d dataset) consume(suffix, source string) string {
	return jobScript(d.name+suffix, fmt.Sprintf(`input "in" { source = %q }`, source), `split { glob = "*" }`,
		fmt.Sprintf(`shell = "%stest $(cat in/* | wc -c) = %d"`, d.delay, d.size))
}

func (d dataset) read() lanWork {
	const fill = `head -c %d /dev/urandom | split -b %d; $agent run 'x*' -o s3://lake/in -- cp {} {out}`
	return lanWork{prepare: fmt.Sprintf(fill, d.bytes(), d.size), run: d.consume("-first", "s3://lake/in/")}
}

func (d dataset) pipeline() lanWork {
	return lanWork{prepare: d.produce(d.setting), run: d.consume("-next", "job://"+d.name+"/out")}
}

func (d dataset) publish() lanWork {
	return lanWork{run: d.produce(fmt.Sprintf(`publish { to = "s3://lake/%s" }`, d.name)),
		check: fmt.Sprintf(`test $(find ~/s3/lake/%s -path '*/out/*' -size %dc | wc -l) = %d`, d.name, d.size, d.tasks*d.files)}
}

// model has two tasks for each slot read all files.
func (d dataset) model(nodes int) lanWork {
	return lanWork{prepare: d.produce(d.setting), run: jobScript(d.name+"-use", fmt.Sprint("count = ", 2*nodeSlots*nodes),
		`input "in" {`, fmt.Sprintf(`source = "job://%s/out"`, d.name), "broadcast = true", "}",
		fmt.Sprintf(`shell = "%stest $(cat in/* | wc -c) = %d"`, d.delay, d.bytes()))}
}

func (d dataset) stdout() lanWork {
	const run = `n=$($agent run -on cluster -sweep i=1..%d -- ': {i}; %shead -c %d /dev/urandom' | wc -c); test $n = %d`
	return lanWork{run: fmt.Sprintf(run, d.tasks, d.delay, d.size, d.bytes())}
}

// traffic is what a work took.
type traffic struct {
	seconds        float64
	sent, received []float64 // bytes by host
	betweenNodes   float64
}

// measureAlone also deletes all runs afterwards, so that their late copies do not slow the next work.
func (l *lan) measureAlone(ctx context.Context, w lanWork) (traffic, error) {
	t, err := l.measure(ctx, w)
	if err == nil {
		_, err = measureCommand(l.command(ctx, userHost, "$agent job list -q | xargs -rn1 $agent job delete"))
	}
	return t, err
}

func (l *lan) measure(ctx context.Context, w lanWork) (traffic, error) {
	t := traffic{sent: make([]float64, len(l.hosts)), received: make([]float64, len(l.hosts))}
	if _, err := measureCommand(l.command(ctx, bucketHost, w.prepare)); err != nil {
		return t, err
	}
	before, err := l.readCounters(ctx)
	if err != nil {
		return t, err
	}
	syscall.Sync() // the work does not pay for what others have left in the page cache
	start := time.Now()
	out, err := commandOutput(l.command(ctx, userHost, w.run))
	t.seconds = time.Since(start).Seconds()
	if err == nil && w.printsSeconds {
		t.seconds, err = strconv.ParseFloat(strings.TrimSpace(out), 64)
	}
	if err != nil {
		return t, err
	}
	after, err := l.readCounters(ctx)
	if err != nil {
		return t, err
	}
	for r, n := range after {
		n -= before[r]
		t.sent[r.from] += n
		t.received[r.to] += n
		if r.from >= firstNode && r.to >= firstNode {
			t.betweenNodes += n
		}
	}
	_, err = measureCommand(l.command(ctx, bucketHost, w.check))
	return t, err
}
