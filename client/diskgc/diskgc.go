// Package diskgc keeps free space on the disk of a client's data directory. Above a limit it first removes
// outputs of failed attempts, and files that were fetched from elsewhere, since they can be fetched again. It never removes a result. It
// reports its runs to the servers, which may move them away, or have it delete second copies.
package diskgc

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// maxRuns bounds the runs in one request, the largest first: about 300 KiB of names and sizes.
const maxRuns = 4096

// Shortages cause checks at most so often, and for at most a tenth of the time: each may measure all runs.
const (
	minShortageInterval = 500 * time.Millisecond
	restFactor          = 9
)

// Limits set how full the disk may be, in percent of its size; 100 is no limit.
type Limits struct {
	Disk   int // bytes
	Inodes int
}

// Usage is the used and free space of a file system. Free counts only the space that the client could use.
type Usage struct {
	Bytes, FreeBytes int64
	Files, FreeFiles int64 // both 0 if the file system has no fixed number of inodes
}

// excess returns how much must be freed to meet the limits; 0 if they are met.
func (l Limits) excess(u Usage) (bytes, files int64) {
	above := func(used, free int64, percent int) int64 {
		return max(used-int64(float64(used+free)*float64(percent)/100), 0)
	}
	return above(u.Bytes, u.FreeBytes, l.Disk), above(u.Files, u.FreeFiles, l.Inodes)
}

// Available returns how many bytes can be added within the limit.
func (l Limits) Available(u Usage) int64 {
	return max(int64(float64(u.Bytes+u.FreeBytes)*float64(l.Disk)/100)-u.Bytes, 0)
}

// HasInodes reports whether files can be added within the limit.
func (l Limits) HasInodes(u Usage) bool {
	_, files := l.excess(u)
	return files == 0
}

// ForRepair returns the limits of copies that nothing waits for: 80 % by default. So they do not return to a disk that has just been
// relieved.
func (l Limits) ForRepair() Limits { return Limits{Disk: l.Disk * 8 / 9, Inodes: l.Inodes * 8 / 9} }

// RunUsage is the disk space that a run uses.
type RunUsage struct {
	Run          sheaf.RunID
	Bytes, Files int64
}

// Collector keeps free space on one client's disk.
type Collector struct {
	Limits   Limits
	Interval time.Duration // interval between checks
	Measure  func() (Usage, error)
	// Shrink removes outputs of failed attempts and fetched files, and returns how many bytes it has freed.
	Shrink func(ctx context.Context, bytes int64) (int64, error)
	// Sizes measures all runs with data here. It may be slow.
	Sizes func(ctx context.Context) ([]RunUsage, error)
	// Report reports to the servers how much must be freed and how much each run uses. It does nothing without a connection
	// to the servers, or while earlier deletions are under way: the next check repeats the request.
	Report func(bytes, files int64, runs []RunUsage, isWanted bool)
	Logger *slog.Logger

	Shortage <-chan int64      // bytes that work is about to need; each causes a check
	OnServed func(bytes int64) // called after such a check

	underPressure bool // as last logged
}

// Run checks the disk at intervals until ctx is done. It returns the error of ctx.
func (c *Collector) Run(ctx context.Context) error {
	tick := time.NewTicker(c.Interval)
	defer tick.Stop()
	for wanted := int64(0); ; {
		began := time.Now()
		err := c.collect(ctx, wanted)
		if err != nil && ctx.Err() == nil {
			c.Logger.Warn("cannot free disk space", "error", err)
		}
		if wanted > 0 {
			c.OnServed(wanted)
		}
		rest := time.After(max(minShortageInterval, restFactor*time.Since(began)))
		for shortage, isDue := (<-chan int64)(nil), false; !isDue; {
			select {
			case <-rest:
				shortage = c.Shortage
			case wanted = <-shortage:
				isDue = true
			case <-tick.C:
				wanted, isDue = c.takeShortage(), true // ticks may be so frequent that no rest ever ends
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

// takeShortage returns the bytes of a waiting request, or 0.
func (c *Collector) takeShortage() int64 {
	select {
	case bytes := <-c.Shortage:
		return bytes
	default:
		return 0
	}
}

// collect checks the disk once and frees space if it is over its limit, or has less than is wanted.
func (c *Collector) collect(ctx context.Context, wanted int64) error {
	u, err := c.Measure()
	if err != nil {
		return err
	}
	bytes, files := c.Limits.excess(u)
	isOverLimit := bytes > 0 || files > 0
	if missing := wanted - u.FreeBytes; missing <= u.Bytes { // otherwise nothing would help
		bytes = max(bytes, missing)
	}
	if bytes > 0 {
		freed, err := c.Shrink(ctx, bytes)
		if err != nil {
			return err
		}
		if freed > 0 {
			c.Logger.Info("disk usage is over its limit: removed fetched files and outputs of failed attempts", "bytes", freed)
		}
		bytes = max(bytes-freed, 0)
	}
	if bytes == 0 && files == 0 {
		c.underPressure = false
		return nil
	}
	runs, err := c.Sizes(ctx)
	if err != nil {
		return err
	}
	slices.SortFunc(runs, func(a, b RunUsage) int { return cmp.Compare(b.Bytes, a.Bytes) })
	runs = runs[:min(len(runs), maxRuns)]
	var all RunUsage
	for _, r := range runs {
		all.Bytes += r.Bytes
		all.Files += r.Files
	}
	if all.Bytes < bytes {
		bytes = 0
	}
	if all.Files < files {
		files = 0
	}
	canFree := bytes > 0 || files > 0
	if isOverLimit && !c.underPressure {
		c.underPressure = true
		c.Logger.Error("disk usage is over its limit: delete runs with `agent job delete`, or lower keep or retention",
			"used", u.Bytes, "free", u.FreeBytes, "files", u.Files, "of runs", all.Bytes)
	}
	if canFree {
		c.Report(bytes, files, runs, wanted > 0)
	}
	return nil
}
