// Package diskgc keeps free space on the disk of a client's data directory. Above a limit it first removes
// outputs of failed attempts, and files that were fetched from elsewhere, since they can be fetched again. Then it asks the servers to
// delete finished runs with their data here. It never touches data of a live run. If deleting all finished runs would not be enough, it
// deletes none: others have filled the disk, and have to clear it.
package diskgc

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// maxKept bounds the runs in one request, the largest first: some 300 KiB of names and sizes.
const maxKept = 4096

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

// over returns how much must be freed to meet the limits; 0 if they are met.
func (l Limits) over(u Usage) (bytes, files int64) {
	above := func(used, free int64, percent int) int64 {
		return max(used-int64(float64(used+free)*float64(percent)/100), 0)
	}
	return above(u.Bytes, u.FreeBytes, l.Disk), above(u.Files, u.FreeFiles, l.Inodes)
}

// Kept is the disk space that a run uses.
type Kept struct {
	Run          sheaf.RunID
	Bytes, Files int64
}

// Keeper keeps free space on one client's disk.
type Keeper struct {
	Limits  Limits
	Every   time.Duration // interval between checks
	Measure func() (Usage, error)
	// Shrink removes outputs of failed attempts and fetched files, and returns how many bytes it has freed.
	Shrink func(ctx context.Context, bytes int64) (int64, error)
	// Sizes measures all runs with data here. It may take long.
	Sizes func(ctx context.Context) ([]Kept, error)
	// Ask tells the servers how much must be freed and how much each run uses. It does nothing without a
	// connection to the servers, or while earlier deletions are under way: the next check asks again.
	Ask    func(bytes, files int64, runs []Kept)
	Logger *slog.Logger

	crowded bool // as last logged
}

// Run checks the disk at intervals until ctx ends. It returns the error of ctx.
func (k *Keeper) Run(ctx context.Context) error {
	tick := time.NewTicker(k.Every)
	defer tick.Stop()
	for {
		if err := k.look(ctx); ctx.Err() == nil && err != nil {
			k.Logger.Warn("cannot free disk space", "error", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// look checks the disk once and frees space if needed.
func (k *Keeper) look(ctx context.Context) error {
	u, err := k.Measure()
	if err != nil {
		return err
	}
	bytes, files := k.Limits.over(u)
	if bytes > 0 {
		gained, err := k.Shrink(ctx, bytes)
		if err != nil {
			return err
		}
		if gained > 0 {
			k.Logger.Info("disk usage is over its limit: removed fetched files and outputs of failed attempts", "bytes", gained)
		}
		bytes = max(bytes-gained, 0)
	}
	if bytes == 0 && files == 0 {
		k.crowded = false
		return nil
	}
	runs, err := k.Sizes(ctx)
	if err != nil {
		return err
	}
	slices.SortFunc(runs, func(a, b Kept) int { return cmp.Compare(b.Bytes, a.Bytes) })
	runs = runs[:min(len(runs), maxKept)]
	var all Kept
	for _, r := range runs {
		all.Bytes, all.Files = all.Bytes+r.Bytes, all.Files+r.Files
	}
	if all.Bytes < bytes {
		bytes = 0
	}
	if all.Files < files {
		files = 0
	}
	helps := bytes > 0 || files > 0
	if !k.crowded {
		k.crowded = true
		level := slog.LevelWarn
		if !helps {
			level = slog.LevelError // others have filled the disk
		}
		k.Logger.Log(ctx, level, "disk usage is over its limit", "used", u.Bytes, "free", u.FreeBytes, "files", u.Files, "of runs",
			all.Bytes, "deleting finished runs", helps)
	}
	if helps {
		k.Ask(bytes, files, runs)
	}
	return nil
}
