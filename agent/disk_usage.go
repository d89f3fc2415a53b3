package agent

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// minMeasureInterval is the minimum time between two measurements of the data directory's parts.
	minMeasureInterval = 5 * time.Minute
	// measureDelayFactor is how many times longer than a measurement the delay after it is, so that millions of files cost at
	// most a hundredth of a core and disk.
	measureDelayFactor = 100
	// readDirBatchSize bounds the memory for a directory of a million files.
	readDirBatchSize = 1024
)

// diskUsage measures the size of the parts of a data directory. It works only while somebody reads the result.
type diskUsage struct {
	dir      string
	log      *slog.Logger
	requests chan struct{} // of size 1

	mu    sync.Mutex
	bytes map[string]int64 // by part; nil until measured
}

func newDiskUsage(dir string, log *slog.Logger) *diskUsage {
	return &diskUsage{dir: dir, log: log, requests: make(chan struct{}, 1)}
}

// Last returns the latest measurement, or nil, and requests a newer one.
func (u *diskUsage) Last() map[string]int64 {
	wait.Notify(u.requests)
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.bytes)
}

// Run measures on request, with a rate limit, until ctx is done.
func (u *diskUsage) Run(ctx context.Context) error {
	for {
		select {
		case <-u.requests:
		case <-ctx.Done():
			return nil
		}
		start := time.Now()
		bytes := map[string]int64{}
		if err := measureParts(ctx, u.dir, bytes); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			u.log.Warn("cannot measure the data directory", "error", err)
		} else {
			u.mu.Lock()
			u.bytes = bytes
			u.mu.Unlock()
		}
		if wait.Sleep(ctx, max(minMeasureInterval, measureDelayFactor*time.Since(start))) != nil {
			return nil //nolint:nilerr // ctx is done
		}
	}
}

// dataDirPart returns the part of the data directory that a path belongs to. It returns "" for paths that are not measured, such
// as the sandboxes of running tasks, where files of other disks are mounted.
func dataDirPart(path string) string {
	names := strings.Split(path, string(filepath.Separator))
	hasSegment := func(i int, name string) bool { return len(names) > i && names[i] == name }
	switch isClient := strings.HasPrefix(names[0], "client"); {
	case hasSegment(0, "audit"):
		return "audit"
	case hasSegment(0, "server") && (hasSegment(1, "raft") || hasSegment(1, "replaced")):
		return "raft"
	case hasSegment(0, "server") && hasSegment(1, "manifests"):
		return "manifests"
	case isClient && hasSegment(1, "cache"):
		return "cache"
	case isClient && hasSegment(1, "store") && hasSegment(2, "runs") && hasSegment(4, "log"):
		return "logs"
	case isClient && hasSegment(1, "store"):
		return "outputs"
	}
	return ""
}

// measureParts adds up the disk usage of the parts below dir. It ignores files that are deleted meanwhile.
func measureParts(ctx context.Context, dir string, bytes map[string]int64) error {
	var walk func(path string, depth int) error
	walk = func(path string, depth int) error {
		f, err := os.Open(filepath.Join(dir, path))
		if err != nil {
			return err
		}
		defer f.Close()
		for {
			entries, err := f.ReadDir(readDirBatchSize)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err == nil {
				err = ctx.Err()
			}
			if err != nil {
				return err
			}
			for _, e := range entries {
				child := filepath.Join(path, e.Name())
				part := dataDirPart(child)
				if part != "" {
					if info, err := e.Info(); err == nil {
						bytes[part] += usedBytes(info)
					}
				}
				if !e.IsDir() || part == "" && depth > 0 {
					continue
				}
				if err := walk(child, depth+1); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return err
				}
			}
		}
	}
	return walk("", 0)
}
