package command

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxLogStreams is how many partitions' logs are followed at once.
	maxLogStreams = 32
	// maxLogLine is the longest line printed in one piece, in bytes.
	maxLogLine = 64 << 10
	// lookAgain is how often a followed run is checked for partitions that have started.
	lookAgain = time.Second
)

// logReader prints the logs of a run's partitions.
type logReader struct {
	*env
	client  *api.Client
	run     string
	of      sheaf.Ranges // nil means all
	failed  bool         // only failed partitions
	options api.LogOptions

	mu      sync.Mutex     // guards the fields below, and keeps lines in one piece
	begun   map[int]uint32 // partition: the latest attempt whose log is or was printed
	printed bool
	lost    map[int]bool // partitions that have an output, and whose logs no node has
}

// logLine is a log line in the output of -json.
type logLine struct {
	Partition int          `json:"partition"`
	Attempt   uint32       `json:"attempt"`
	Node      sheaf.NodeID `json:"node"`
	Line      string       `json:"line"`
}

func (e *env) jobLogs() *cobra.Command {
	var o api.LogOptions
	var failed, reduce bool
	var partitions string
	c := &cobra.Command{
		Use: "logs JOB[/PARTITION]", Short: "Print the output of a run's tasks",
		Long: "Prints the stdout (or stderr) of a run's partitions. Each line begins with its partition and node.\n" +
			"With -f, it follows the run until it ends; -json prints one object per line.\n\n" + exitHelp,
		Example: "  agent job logs -f last\n  agent job logs last/17 -attempt 1",
		Args:    args(1, "one run or partition"),
		RunE: func(c *cobra.Command, given []string) error {
			run, n, err := e.partitionRef(given[0], false)
			if err != nil {
				return err
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			o.Stderr = o.Stderr || failed
			r := &logReader{env: e, client: client, run: run, failed: failed, options: o, begun: map[int]uint32{}, lost: map[int]bool{}}
			switch {
			case n >= 0 && (partitions != "" || reduce):
				return usage("%s names a partition: remove -partition and -reduce", given[0])
			case n >= 0:
				r.of = sheaf.Ranges{{First: n, Last: n}}
			case reduce:
				return r.reduce(c.Context())
			case partitions != "":
				if r.of, err = sheaf.ParseRanges(partitions); err != nil {
					return err
				}
			}
			return r.print(c.Context())
		},
	}
	c.PreRun = func(c *cobra.Command, _ []string) {
		if reduce {
			e.idle(c, "with -reduce", "partition")
		}
	}
	c.Flags().BoolVar(&o.Follow, "f", false, "follow the output until the run ends")
	c.Flags().BoolVar(&failed, "failed", false, "print the stderr of the failed partitions")
	c.Flags().StringVar(&partitions, "partition", "", "only the partitions in `LIST`, for example 3,7-9")
	c.Flags().BoolVar(&reduce, "reduce", false, "print the output of the job's reduce")
	c.Flags().Uint32Var(&o.Attempt, "attempt", 0, "print the output of attempt `N` instead of the latest")
	c.Flags().IntVar(&o.Tail, "tail", 0, "only the last `N` lines of each partition")
	c.Flags().BoolVar(&o.Stderr, "stderr", false, "print stderr instead of stdout")
	return c
}

// reduce prints the log of the run's reduce.
func (r *logReader) reduce(ctx context.Context) error {
	s, _, err := r.client.Summary(ctx, r.run, api.Read{})
	if err != nil {
		return err
	}
	if s.Reduce == nil || s.Reduce.Node == "" && s.Reduce.State != sheaf.PartitionSucceeded {
		return sheaf.NotFound.Errorf("the reduce of run %s has not started: the run is %s", s.ID, s.Status).WithField("job")
	}
	r.run = string(s.ID)
	return errors.Join(r.one(ctx, *s.Reduce), r.lostLogs())
}

// noteLost records whether the log of a partition is missing although it has an output.
func (r *logReader) noteLost(p sheaf.Partition, missing bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if missing && r.options.Attempt == 0 && (p.State == sheaf.PartitionSucceeded || p.State == sheaf.PartitionReused) {
		r.lost[p.Index] = true
	} else {
		delete(r.lost, p.Index)
	}
}

// lostLogs returns an error if logs were left out because they are lost.
func (r *logReader) lostLogs() error {
	if len(r.lost) == 0 {
		return nil
	}
	var lost sheaf.Ranges
	for _, i := range slices.Sorted(maps.Keys(r.lost)) {
		lost = lost.Add(i)
	}
	return sheaf.Unavailable.Errorf("the logs of partition %s are lost with their outputs", shorten(lost.String(), 60)).
		WithHintf("`agent job retry -lost %s` makes them again", r.named(sheaf.RunID(r.run)))
}

// print prints the logs of all partitions that have one, in order. With -f, it follows them concurrently and adds
// partitions that start in the meantime.
func (r *logReader) print(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(1)
	if r.options.Follow {
		g.SetLimit(maxLogStreams)
	}
	for {
		s, _, err := r.client.Summary(ctx, r.run, api.Read{})
		if err == nil {
			r.run = string(s.ID) // a job's name may start to mean a newer run
			err = r.begin(ctx, g)
		}
		if err != nil {
			return errors.Join(err, g.Wait())
		}
		if !r.options.Follow || s.Status.Terminal() {
			break
		}
		select {
		case <-time.After(lookAgain):
		case <-ctx.Done():
			return errors.Join(ctx.Err(), g.Wait())
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if err := r.lostLogs(); err != nil || r.printed {
		return err
	}
	r.hint("%s", silence(r.options, r.run))
	return nil
}

// begin starts printing the logs of attempts not seen before.
func (r *logReader) begin(ctx context.Context, g *errgroup.Group) error {
	params := url.Values{"per_page": {"1000"}}
	if r.failed {
		params.Set("state", sheaf.PartitionFailed.String())
	}
	if r.of != nil {
		params.Set("partitions", r.of.String())
	}
	for {
		page, m, err := r.client.Partitions(ctx, r.run, api.Read{Params: params})
		if err != nil {
			return err
		}
		for _, p := range page {
			r.noteLost(p, p.Node == "")
		}
		page = slices.DeleteFunc(page, func(p sheaf.Partition) bool { return p.Node == "" || r.options.Attempt > p.Attempt || !r.take(p) })
		var ended, others []sheaf.Partition
		for _, p := range page {
			if r.options.Attempt == 0 && (p.State.Terminal() || !r.options.Follow) {
				ended = append(ended, p)
			} else {
				others = append(others, p)
			}
		}
		if len(ended) > 0 {
			g.Go(func() error { return r.each(ctx, ended) })
		}
		for _, p := range others {
			g.Go(func() error { return r.one(ctx, p) })
		}
		if m.NextToken == "" {
			return nil
		}
		params.Set("next_token", m.NextToken)
	}
}

// take reports whether an attempt's log has yet to be printed, and marks it as taken.
func (r *logReader) take(p sheaf.Partition) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.begun[p.Index] == p.Attempt {
		return false
	}
	r.begun[p.Index] = p.Attempt
	return true
}

// giveBack unmarks an attempt that its node has not started yet.
func (r *logReader) giveBack(p sheaf.Partition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.begun[p.Index] == p.Attempt {
		delete(r.begun, p.Index)
	}
}

// one prints one partition's log, line by line.
func (r *logReader) one(ctx context.Context, p sheaf.Partition) error {
	o := r.options
	if o.Attempt == 0 {
		o.Attempt = p.Attempt
	} else if o.Attempt != p.Attempt {
		if err := r.earlier(ctx, &p, o.Attempt); err != nil {
			return err
		}
	}
	var failing time.Time
	for {
		from := o.Offset
		resume, err := r.read(ctx, p, &o)
		if o.Offset > from || failing.IsZero() {
			failing = time.Now()
		}
		if !resume || !o.Follow || o.Tail > 0 || ctx.Err() != nil || time.Since(failing) > patience {
			return err
		}
		select {
		case <-time.After(retryWatch):
		case <-ctx.Done():
		}
	}
}

// read prints a log from o.Offset on, and moves that past the printed lines. After an error, resume reports whether the
// rest can be read with another request.
func (r *logReader) read(ctx context.Context, p sheaf.Partition, o *api.LogOptions) (resume bool, err error) {
	body, err := r.client.Log(ctx, r.run, p.Index, *o)
	if sheaf.ClassOf(err) == sheaf.NotFound {
		r.giveBack(p)
		r.noteLost(p, true)
		return false, nil
	}
	if err != nil {
		return sheaf.ClassOf(err) == sheaf.Unavailable, err
	}
	defer body.Close()
	lines := bufio.NewReaderSize(body, maxLogLine)
	for {
		line, err := lines.ReadSlice('\n')
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
			return true, fmt.Errorf("read log of partition %d: %w", p.Index, err)
		}
		if len(line) > 0 {
			if err := r.line(p, strings.TrimSuffix(string(line), "\n")); err != nil {
				return false, err
			}
			o.Offset += int64(len(line))
		}
		if errors.Is(err, io.EOF) {
			return false, nil
		}
	}
}

// earlier sets p to the requested attempt instead of the latest.
func (r *logReader) earlier(ctx context.Context, p *sheaf.Partition, attempt uint32) error {
	got, err := r.client.Tries(ctx, r.run, p.Index)
	if sheaf.ClassOf(err) == sheaf.NotFound { // agents of earlier versions read the log where the latest attempt ran
		p.Attempt = attempt
		return nil
	}
	if err != nil {
		return err
	}
	p.Attempt, p.Node = attempt, ""
	for _, t := range got.Tries {
		if t.Attempt == attempt {
			p.Node = t.Node
		}
	}
	return nil
}

func (r *logReader) line(p sheaf.Partition, line string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.printed = true
	record := logLine{p.Index, p.Attempt, p.Node, line}
	if r.json {
		return json.NewEncoder(r.out).Encode(record)
	}
	if r.template != "" {
		_, err := r.shaped(record)
		return err
	}
	_, err := fmt.Fprintf(r.out, "%d@%s| %s\n", p.Index, shortNode(p.Node), printable(line))
	return err
}

// silence returns the hint for tasks that have printed nothing.
func silence(o api.LogOptions, run string) string {
	if o.Stderr {
		return "nothing on stderr; stdout: agent job logs " + run
	}
	return "nothing on stdout; stderr: agent job logs -stderr " + run
}
