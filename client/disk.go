package client

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/client/diskgc"
	"github.com/sheaf-run/agent/client/worker"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/wire"
)

// room builds the keeper of the data directory's disk. kept is nil without a cache.
func (c *Client) room(st *store.Store, kept *cache.Cache, w *worker.Worker) *diskgc.Keeper {
	k := &diskgc.Keeper{
		Limits: c.cfg.Room, Every: c.cfg.LookEvery, Logger: c.cfg.Logger,
		Measure: func() (diskgc.Usage, error) { return diskgc.Measure(c.dir) },
		Shrink: func(ctx context.Context, bytes int64) (int64, error) {
			freed, err := st.DropFailed(ctx, time.Time{}, bytes)
			if err != nil || freed >= bytes || kept == nil {
				return freed, err
			}
			fetched, err := kept.Shrink(bytes - freed)
			return freed + fetched, err
		},
		Sizes: func(ctx context.Context) ([]diskgc.Kept, error) { return sizes(ctx, st) },
		Ask: func(bytes, files int64, runs []diskgc.Kept) {
			m := &wire.Crowded{Bytes: uint64(bytes), Files: uint64(files)}
			for _, r := range runs {
				m.Runs = append(m.Runs, &wire.Kept{Run: string(r.Run), Bytes: uint64(r.Bytes), Files: uint64(r.Files)})
			}
			w.Crowded(m)
		},
	}
	return k
}

// sizes measures all runs of the store.
func sizes(ctx context.Context, st *store.Store) ([]diskgc.Kept, error) {
	ids, err := st.Runs()
	if err != nil {
		return nil, err
	}
	var list []diskgc.Kept
	for _, id := range ids {
		bytes, files, err := st.Size(ctx, id)
		if err != nil {
			return nil, err
		}
		list = append(list, diskgc.Kept{Run: id, Bytes: bytes, Files: files})
	}
	return list, nil
}
