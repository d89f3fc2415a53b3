package api

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Ended describes a partition that has ended: it succeeded, was reused, or failed and has no attempt left.
type Ended struct {
	Partition  int                  `json:"partition"`                   // its number, from 0
	State      sheaf.PartitionState `json:"state"`                       // in which it ended
	Attempt    uint32               `json:"attempt"`                     // the last attempt's number
	ExitCode   int                  `json:"exit_code"`                   // -1 if there is none
	Failure    string               `json:"failure,omitempty"`           // a [sheaf.FailureKind], such as "exit", "timeout" or "memory"
	Host       string               `json:"host,omitempty"`              // where it failed, if several have its driver; with logs
	Reason     string               `json:"reason,omitempty"`            // the failure for people; only with logs
	Started    time.Time            `json:"started,omitzero"`            // when that attempt began
	DurationMs int64                `json:"duration_ms,omitempty"`       // its wall time
	CPUMs      int64                `json:"cpu_ms,omitempty"`            // its CPU time
	PeakMem    int64                `json:"peak_memory_bytes,omitempty"` // its highest use of memory

	Stdout []byte `json:"stdout,omitempty"` // base64
	Stderr []byte `json:"stderr,omitempty"` // base64; only with logs
	// More means that Stdout and Stderr are only the beginnings of the logs. [Client.Log] reads the rest from those offsets.
	More bool `json:"more,omitempty"`
	// Trace has the files that the task has used, if `agent run` has requested that; only with logs. Its format is internal.
	Trace []byte `json:"trace,omitempty"`
}

// EndedLine is a line of the stream of ended partitions. One without partitions shows that the connection works.
type EndedLine struct {
	Partitions []Ended `json:"partitions,omitempty"` // those that have ended since the previous line
	Done       bool    `json:"done,omitempty"`       // the last line: all partitions were sent, or the run has ended
}

// EndedOptions are the options of [Client.Ended].
type EndedOptions struct {
	Logs bool         // include the logs, or their beginnings
	Skip sheaf.Ranges // partitions that the caller has seen before
	// AwaitAgent, if set, is called when the stream has broken. It may wait until the agent is reachable, and reports whether it did.
	// That time does not count against the limit.
	AwaitAgent func(context.Context) (waited bool)
}

const (
	// maxSkipRanges limits the ranges in one request, to keep the URL short. The client drops the others itself.
	maxSkipRanges = 500
	// endedRetryDelay is the delay before a broken stream is resumed, for example during an election.
	endedRetryDelay = 500 * time.Millisecond
	// endedRetryTimeout is how long the stream may stay broken.
	endedRetryTimeout = time.Minute
)

// Ended calls each once for every partition of a run, as soon as it has ended. Cancelled partitions are left out. It returns nil
// when no further partition will end, and resumes a broken stream for up to a minute.
func (c *Client) Ended(ctx context.Context, run string, o EndedOptions, each func(Ended) error) error {
	var seen partitionSet
	for _, r := range o.Skip {
		for i := r.First; i <= r.Last; i++ {
			seen.add(i)
		}
	}
	for brokenSince := (time.Time{}); ; {
		q := url.Values{"logs": {strconv.FormatBool(o.Logs)}}
		if skip := seen.ranges(maxSkipRanges); len(skip) > 0 {
			q.Set("skip", skip.String())
		}
		var done bool
		var eachErr error
		err := stream(ctx, c, runPath(run, "ended"), q, func(line EndedLine) error {
			for _, e := range line.Partitions {
				if e.Partition < 0 || e.Partition >= sheaf.MaxPartitions || !seen.add(e.Partition) {
					continue
				}
				if eachErr = each(e); eachErr != nil {
					return eachErr
				}
			}
			done, brokenSince = line.Done, time.Time{}
			return nil
		})
		_, rejected := errors.AsType[*sheaf.Error](err)
		switch {
		case eachErr != nil:
			return eachErr
		case done:
			return nil
		case rejected && sheaf.ClassOf(err) != sheaf.Unavailable:
			return err
		case o.AwaitAgent != nil && o.AwaitAgent(ctx), brokenSince.IsZero():
			brokenSince = time.Now()
		case time.Since(brokenSince) > endedRetryTimeout:
			return sheaf.Unavailable.Errorf("the stream of the partitions of %s broke off", run).WithCause(err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(endedRetryDelay):
		}
	}
}

// partitionSet is a set of partitions.
type partitionSet []bool

// add adds a partition, and reports whether it is new.
func (s *partitionSet) add(i int) bool {
	if i >= len(*s) {
		*s = append(*s, make([]bool, i+1-len(*s))...)
	}
	isNew := !(*s)[i]
	(*s)[i] = true
	return isNew
}

// ranges returns the first ranges of the set.
func (s *partitionSet) ranges(limit int) (ranges sheaf.Ranges) {
	for i, present := range *s {
		switch n := len(ranges); {
		case !present:
		case n > 0 && ranges[n-1].Last == i-1:
			ranges[n-1].Last = i
		case n == limit:
			return ranges
		default:
			ranges = append(ranges, sheaf.Range{First: i, Last: i})
		}
	}
	return ranges
}
