package client

import (
	"context"

	"github.com/sheaf-run/agent/client/diskgc"
	"github.com/sheaf-run/agent/sheaf"
)

// newSpace returns what keeps space on the data directory's disk for work.
func (c *Client) newSpace(p *components) *diskgc.Space {
	return &diskgc.Space{
		OnShortage: p.reportShortage,
		Measure:    func() (diskgc.Usage, error) { return c.measureBudget(p) },
		Reclaim:    func(bytes int64) int64 { return c.reclaim(p, bytes, c.cfg.CacheDir == "") },
		Reclaimable: func(enough int64) (bytes int64) {
			if c.cfg.CacheDir == "" {
				bytes = p.cache.Stats().Bytes
			}
			if bytes < enough {
				bytes += p.store.PlacedBytes(context.Background(), enough-bytes)
			}
			return bytes
		},
	}
}

// measureBudget measures the data directory's disk. A configured disk is the budget of the cache too.
func (c *Client) measureBudget(p *components) (diskgc.Usage, error) {
	u, err := diskgc.Measure(c.dir)
	if budget, cached := int64(c.cfg.Resources.Disk), p.cache.Stats().Bytes; budget > 0 && budget-cached < u.FreeBytes {
		u.Bytes, u.FreeBytes = cached, max(budget-cached, 0)
	}
	return u, err
}

// reclaim deletes up to bytes of what exists elsewhere: placed outputs, and then fetched files.
func (c *Client) reclaim(p *components, bytes int64, includesCache bool) int64 {
	freed, err := p.store.DropPlaced(context.Background(), bytes)
	if err == nil && freed < bytes && includesCache {
		var fetched int64
		fetched, err = p.cache.Shrink(bytes - freed)
		freed += fetched
	}
	if err != nil {
		c.cfg.Logger.Warn("cannot free disk space", "error", err)
	}
	return freed
}

// watchSpace keeps space free until ctx is done, and registers the node again when its disk has much more or less of it.
func (c *Client) watchSpace(ctx context.Context, p *components) {
	reserved := func() int64 {
		u, _ := p.executor.Usage(ctx) // it fails only when the client stops
		return u.Reserved.Disk
	}
	kept := int64(c.cfg.Reserve.Disk)
	p.space.Run(ctx, int64(p.handler.fingerprint.Resources.Disk)+kept, reserved, func(capacity int64) {
		if c.cfg.Resources.Disk > 0 || c.cfg.Shell != nil || c.copies != nil { // it is stated, unlimited, or that of another directory
			return
		}
		disk := max(capacity-kept, 0)
		p.executor.SetDisk(disk)
		p.handler.setDisk(sheaf.Size(disk))
		p.session.Renew()
	})
}

// reportShortage has the disk checked soon, because work needs some bytes. Of the requests until then, the largest counts.
func (p *components) reportShortage(bytes int64) {
	for {
		select {
		case p.shortages <- bytes:
			return
		case waiting := <-p.shortages:
			bytes = max(bytes, waiting)
		}
	}
}
