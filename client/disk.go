package client

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/client/diskgc"
	"github.com/sheaf-run/agent/client/scratch"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// newDiskGC returns the garbage collector for the data directory's disk.
func (c *Client) newDiskGC(p *components) *diskgc.Collector {
	return &diskgc.Collector{
		Limits:   c.cfg.DiskLimits,
		Shortage: p.shortages,
		OnServed: p.space.NoteServed,
		Interval: c.cfg.GCInterval,
		Logger:   c.cfg.Logger,
		Measure:  func() (diskgc.Usage, error) { return diskgc.Measure(c.dir) },
		Shrink:   func(ctx context.Context, bytes int64) (int64, error) { return c.shrink(ctx, p, bytes) },
		Sizes:    func(ctx context.Context) ([]diskgc.RunUsage, error) { return runSizes(ctx, p.store) },
		Report: func(bytes, files int64, runs []diskgc.RunUsage, isWanted bool) {
			m := &wire.Crowded{Bytes: uint64(bytes), Files: uint64(files), CanWait: !isWanted}
			for _, r := range runs {
				m.Runs = append(m.Runs, &wire.Kept{Run: string(r.Run), Bytes: uint64(r.Bytes), Files: uint64(r.Files)})
			}
			p.executor.Deleter.ReportDiskPressure(m)
		},
	}
}

// shrink frees up to bytes: first placed outputs, then those of failed attempts, then fetched files, then the environments of setups.
func (c *Client) shrink(ctx context.Context, p *components, bytes int64) (int64, error) {
	placed, err := p.store.DropPlaced(ctx, bytes)
	if err != nil || placed >= bytes {
		return placed, err
	}
	freed, err := p.store.DropFailed(ctx, time.Time{}, bytes-placed)
	if freed += placed; err != nil || freed >= bytes {
		return freed, err
	}
	fetched, err := p.cache.Shrink(bytes - freed)
	freed += fetched
	if err != nil || freed >= bytes || c.cfg.SetupDir != "" { // SetupDir may be on another disk
		return freed, err
	}
	built, err := p.environments.Shrink(bytes - freed)
	return freed + built, err
}

// freeSpace returns how many bytes the cache can take within the limit of its disk.
func (c *Client) freeSpace() (int64, error) {
	usage, err := diskgc.Measure(cmp.Or(c.cfg.CacheDir, c.dir))
	return c.cfg.DiskLimits.Available(usage), err
}

// roomForCopies implements [holder.Room]. What can be fetched again makes way for copies.
func (c *Client) roomForCopies(p *components, isRepair bool) (bytes int64, rejection string) {
	if c.disk.IsTemporary() {
		return 0, "has no data directory"
	}
	usage, err := diskgc.Measure(c.dir)
	if err != nil {
		return 0, "cannot measure its disk"
	}
	limits := c.cfg.DiskLimits
	if isRepair {
		limits = limits.ForRepair()
	}
	if c.cfg.CacheDir == "" {
		cached := min(p.cache.Stats().Bytes, usage.Bytes)
		usage.Bytes, usage.FreeBytes = usage.Bytes-cached, usage.FreeBytes+cached
	}
	if !limits.HasInodes(usage) {
		return 0, ""
	}
	return limits.Available(usage), ""
}

// runSizes measures all runs of the store.
func runSizes(ctx context.Context, st *store.Store) ([]diskgc.RunUsage, error) {
	ids, err := st.Runs()
	if err != nil {
		return nil, err
	}
	var list []diskgc.RunUsage
	for _, id := range ids {
		bytes, files, err := st.Size(ctx, id)
		if err != nil {
			return nil, err
		}
		list = append(list, diskgc.RunUsage{Run: id, Bytes: bytes, Files: files})
	}
	return list, nil
}

// newCopiesDir returns scratch space for the copies of inputs. It returns nil if there is none in which inputs can be executed, or if the
// data directory is on a local disk with much more free space.
func newCopiesDir(dataDir string) *scratch.Dir {
	dir, _ := scratch.New()
	if dir == nil || dir.AllowsPrograms() && (netfs.Has(dataDir) || freeBytes(dataDir) < 2*freeBytes(dir.Path)) {
		return dir
	}
	_ = dir.Remove() // otherwise the next command does
	return nil
}

// freeBytes measures a directory, which need not exist yet.
func freeBytes(dir string) int64 {
	usage, err := diskgc.Measure(dir)
	if err != nil && dir != filepath.Dir(dir) {
		return freeBytes(filepath.Dir(dir))
	}
	return usage.FreeBytes
}

// largestDir returns the directory whose disk bounds what executions may need.
func (c *Client) largestDir() string {
	if c.copies != nil && freeBytes(c.copies.Path) > freeBytes(c.dir) {
		return c.copies.Path
	}
	return c.dir
}
