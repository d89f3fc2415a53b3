package logs

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/sheaf"
)

// maxStreak limits the logs that are read directly after a long one. More would slow down a run whose other logs are short.
const maxStreak = 64

// errLongLog stops a stream of records at a log that has to be read directly.
var errLongLog = errors.New("the log exceeds one record")

// printInOrder prints the logs of partitions in order. It reads short logs in batches, because a request for each takes minutes for a large
// run. Long logs are faster read directly, so each long one doubles the number of logs that are read that way.
func (r *Printer) printInOrder(ctx context.Context, list []sheaf.Partition) error {
	streak := 0
	for len(list) > 0 {
		n, err := r.printBatch(ctx, list)
		if err != nil {
			return err
		}
		list = list[n:]
		if n > streak { // most logs are short
			streak = 0
		}
		streak = min(max(1, 2*streak), maxStreak)
		direct := min(streak, len(list))
		for _, p := range list[:direct] {
			if err := r.printLog(ctx, p); err != nil {
				return err
			}
		}
		list = list[direct:]
	}
	return nil
}

// printBatch prints the short logs at the beginning of the list, and returns their number. The next log has to be read directly.
func (r *Printer) printBatch(ctx context.Context, list []sheaf.Partition) (done int, err error) {
	var ranges sheaf.Ranges
	end := 0
	for ; end < len(list); end++ {
		p := list[end]
		if !p.State.Terminal() || p.State == sheaf.PartitionCancelled {
			break
		}
		if len(ranges) == progress.MaxRecordRanges && ranges[len(ranges)-1].Last < p.Index-1 {
			break
		}
		ranges = ranges.Add(p.Index)
	}
	if end < 2 {
		return 0, nil
	}
	var printErr error
	err = r.Client.Records(ctx, r.Run, ranges, true, func(rec api.Record) error {
		i := done + slices.IndexFunc(list[done:end], func(p sheaf.Partition) bool { return p.Index == rec.Partition })
		if i < done || rec.More || rec.Attempt != list[i].Attempt {
			return errLongLog
		}
		done = i
		data := rec.Stdout
		if r.Options.Stderr {
			data = rec.Stderr
		}
		if printErr = r.printLines(list[i], data); printErr != nil {
			return printErr
		}
		done++
		return nil
	})
	switch {
	case printErr != nil, ctx.Err() != nil:
		return done, errors.Join(printErr, ctx.Err())
	case err == nil:
		return end, nil
	}
	// The next log is read directly. That reports the error, or succeeds if only its record was missing.
	return done, nil
}

// printLines prints a whole log, or its last lines.
func (r *Printer) printLines(p sheaf.Partition, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	all := strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	if n := r.Options.Tail; n > 0 && len(all) > n {
		all = all[len(all)-n:]
	}
	for _, line := range all {
		for ; len(line) > progress.MaxLineBytes; line = line[progress.MaxLineBytes:] {
			if err := r.printLine(p, line[:progress.MaxLineBytes]); err != nil {
				return err
			}
		}
		if err := r.printLine(p, line); err != nil {
			return err
		}
	}
	return nil
}
