// Package logs prints the logs of a run's partitions for `agent job logs`.
package logs

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxStreams limits the logs that are followed concurrently.
	maxStreams = 32
	// pollInterval is how often a followed run is checked for partitions that have started.
	pollInterval = time.Second
)

// Printer prints the logs of one run. It can be used once.
type Printer struct {
	UI         *output.UI
	Conn       *connection.Settings // for suggested commands
	Client     *api.Client
	Run        string
	Partitions sheaf.Ranges // nil means all
	FailedOnly bool
	Options    api.LogOptions

	mu      sync.Mutex     // guards the fields below, and keeps lines from interleaving
	claimed map[int]uint32 // by partition: the latest attempt whose log is or was printed
	lost    map[int]bool   // partitions that have an output, but whose logs no node has
	opened  map[int]bool   // with Options.Attempt: whether a node has the log, for each partition that has had that attempt
	printed bool
}

// logLine is a log line in the output of -json.
type logLine struct {
	Partition int          `json:"partition"`
	Attempt   uint32       `json:"attempt"`
	Node      sheaf.NodeID `json:"node"`
	Line      string       `json:"line"`
}

// PrintReduce prints the log of the run's reduce.
func (r *Printer) PrintReduce(ctx context.Context) error {
	r.lost, r.opened = map[int]bool{}, map[int]bool{}
	s, _, err := r.Client.Summary(ctx, r.Run, api.Read{})
	if err != nil {
		return err
	}
	hasStarted := s.Reduce != nil && (s.Reduce.Node != "" || s.Reduce.State == sheaf.PartitionSucceeded)
	if !hasStarted {
		return sheaf.NotFound.Errorf("the reduce of run %s has not started: the run is %s", s.ID, s.Status).WithField("job")
	}
	r.Run = string(s.ID)
	if err := r.printLog(ctx, *s.Reduce); err != nil {
		return err
	}
	return cmp.Or(r.lostError(), r.attemptError())
}

// setLost records whether the log of a partition is missing although it has an output.
func (r *Printer) setLost(p sheaf.Partition, missing bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	hasOutput := p.State == sheaf.PartitionSucceeded || p.State == sheaf.PartitionReused
	if missing && hasOutput && r.Options.Attempt == 0 {
		r.lost[p.Index] = true
	} else {
		delete(r.lost, p.Index)
	}
}

// lostError returns an error if logs were skipped because they are lost.
func (r *Printer) lostError() error {
	if len(r.lost) == 0 {
		return nil
	}
	var lost sheaf.Ranges
	for _, i := range slices.Sorted(maps.Keys(r.lost)) {
		lost = lost.Add(i)
	}
	return sheaf.Unavailable.Errorf("the logs of partition %s are lost with their outputs", sheaf.Shorten(lost.String(), 60)).
		WithRemedy(sheaf.RemedyRetryLost, r.Conn.RunArgs(sheaf.RunID(r.Run)))
}

// setOpened records whether the log of the requested attempt at a partition could be opened.
func (r *Printer) setOpened(p sheaf.Partition, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Options.Attempt > 0 {
		r.opened[p.Index] = r.opened[p.Index] || ok
	}
}

// attemptError returns an error if there is no log of the requested attempt. If only some partitions have none, it warns.
func (r *Printer) attemptError() error {
	var missing sheaf.Ranges
	for _, i := range slices.Sorted(maps.Keys(r.opened)) {
		if !r.opened[i] {
			missing = missing.Add(i)
		}
	}
	if r.Options.Attempt > 0 && missing.Len() == len(r.opened) {
		return sheaf.NotFound.Errorf("no log of attempt %d: it has not started, or its node is unavailable", r.Options.Attempt).
			WithHint("remove -attempt to print the latest attempt")
	}
	if len(missing) > 0 {
		r.UI.Warn(fmt.Sprintf("no log of attempt %d at partition %s: it has not started, or its node is unavailable",
			r.Options.Attempt, sheaf.Shorten(missing.String(), 60)))
	}
	return nil
}

// Print prints the logs of all selected partitions that have one, in order. With Options.Follow, it follows them concurrently and adds
// partitions that start in the meantime.
func (r *Printer) Print(ctx context.Context) error {
	r.claimed = map[int]uint32{}
	r.lost, r.opened = map[int]bool{}, map[int]bool{}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(1)
	if r.Options.Follow {
		g.SetLimit(maxStreams)
	}
	for {
		s, _, err := r.Client.Summary(ctx, r.Run, api.Read{})
		if err == nil {
			r.Run = string(s.ID) // a job's name may later refer to a newer run
			err = r.startNew(ctx, g)
		}
		if err != nil {
			if r.Options.Follow {
				cancel() // the streams would last as long as their tasks
			}
			return errors.Join(err, g.Wait())
		}
		if !r.Options.Follow || s.Status.Terminal() {
			break
		}
		if err := wait.Sleep(ctx, pollInterval); err != nil {
			return errors.Join(err, g.Wait())
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	err := cmp.Or(r.lostError(), r.attemptError())
	if err != nil || r.printed {
		return err
	}
	if r.Options.Stderr {
		r.UI.Hintf("nothing on stderr; stdout: agent job logs %s", r.Run)
	} else {
		r.UI.Hintf("nothing on stdout; stderr: agent job logs -stderr %s", r.Run)
	}
	return nil
}

// startNew starts printing the logs of attempts not seen before.
func (r *Printer) startNew(ctx context.Context, g *errgroup.Group) error {
	params := url.Values{"per_page": {"1000"}}
	if r.FailedOnly {
		params.Set("state", sheaf.PartitionFailed.String())
	}
	if r.Partitions != nil {
		params.Set("partitions", r.Partitions.String())
	}
	for {
		page, meta, err := r.Client.Partitions(ctx, r.Run, api.Read{Params: params})
		if err != nil {
			return err
		}
		for _, p := range page {
			r.setLost(p, p.Node == "")
		}
		var ended, streamed []sheaf.Partition
		for _, p := range page {
			hasLog := p.Node != "" && r.Options.Attempt <= p.Attempt
			if !hasLog || !r.claim(p) {
				continue
			}
			if r.Options.Attempt == 0 && (p.State.Terminal() || !r.Options.Follow) {
				ended = append(ended, p)
			} else {
				streamed = append(streamed, p)
			}
		}
		if len(ended) > 0 {
			g.Go(func() error { return r.printInOrder(ctx, ended) })
		}
		for _, p := range streamed {
			g.Go(func() error { return r.printLog(ctx, p) })
		}
		if meta.NextToken == "" {
			return nil
		}
		params.Set("next_token", meta.NextToken)
	}
}

// attempt returns the attempt whose log is printed: the requested one, or the latest.
func (r *Printer) attempt(p sheaf.Partition) uint32 { return cmp.Or(r.Options.Attempt, p.Attempt) }

// claim reports whether an attempt's log has yet to be printed, and marks it as claimed.
func (r *Printer) claim(p sheaf.Partition) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.claimed[p.Index] == r.attempt(p) {
		return false
	}
	r.claimed[p.Index] = r.attempt(p)
	return true
}

// unclaim releases an attempt that its node has not started yet.
func (r *Printer) unclaim(p sheaf.Partition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.claimed[p.Index] == r.attempt(p) {
		delete(r.claimed, p.Index)
	}
}

// printLog prints one partition's log, line by line.
func (r *Printer) printLog(ctx context.Context, p sheaf.Partition) error {
	o := r.Options
	if o.Attempt == 0 {
		o.Attempt = p.Attempt
	} else if o.Attempt != p.Attempt {
		if err := r.selectAttempt(ctx, &p, o.Attempt); err != nil {
			return err
		}
	}
	log := progress.Log{Client: r.Client, Run: r.Run, Partition: p.Index, Options: o, Resume: o.Follow && o.Tail <= 0}
	body, err := log.Open(ctx)
	r.setOpened(p, err == nil)
	if err == nil {
		defer body.Close()
		err = r.printStream(p, body)
	}
	if sheaf.ClassOf(err) == sheaf.NotFound {
		r.unclaim(p)
		r.setLost(p, true)
		return nil
	}
	return err
}

// printStream prints the lines of a log. A long one is printed in pieces.
func (r *Printer) printStream(p sheaf.Partition, log io.Reader) error {
	lines := bufio.NewReaderSize(log, progress.MaxLineBytes)
	for {
		line, err := lines.ReadSlice('\n')
		atEnd := errors.Is(err, io.EOF)
		if err != nil && !atEnd && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		if len(line) > 0 {
			if err := r.printLine(p, strings.TrimSuffix(string(line), "\n")); err != nil {
				return err
			}
		}
		if atEnd {
			return nil
		}
	}
}

// selectAttempt sets p to the requested attempt instead of the latest.
func (r *Printer) selectAttempt(ctx context.Context, p *sheaf.Partition, attempt uint32) error {
	attempts, err := r.Client.Tries(ctx, r.Run, p.Index)
	if err != nil {
		return err
	}
	p.Attempt, p.Node = attempt, ""
	for _, t := range attempts.Tries {
		if t.Attempt == attempt {
			p.Node = t.Node
		}
	}
	return nil
}

func (r *Printer) printLine(p sheaf.Partition, line string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.printed = true
	record := logLine{p.Index, p.Attempt, p.Node, line}
	if r.UI.JSON || r.UI.Template != "" {
		_, err := r.UI.EncodeLine(record)
		return err
	}
	_, err := fmt.Fprintf(r.UI.Stdout, "%d@%s| %s\n", p.Index, output.NodeID(p.Node), phrase.Escape(line))
	return err
}
