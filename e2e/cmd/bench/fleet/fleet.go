package fleet

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/gossip"
)

// Config is one process's share of the fleet.
type Config struct {
	First, Count int // the numbers of its clients
	Gossiping    int // how many of them take part in gossip
	Servers      []string
	Join         []string // gossip addresses
	Work         Work
	Dir          string // for merges
}

// levelFatal disables all logging. A client that cannot continue ends Run with an error, and gossip logs errors when
// its peers leave first.
const levelFatal = slog.LevelError + 4

// Run runs the clients until ctx ends. It calls ready once each has been welcomed by a server.
func Run(ctx context.Context, c Config, ready func()) error {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: levelFatal}))
	g, ctx := errgroup.WithContext(ctx)
	var clients []*client
	for i := range c.Count {
		m := newClient(c.First+i, c.Work, c.Servers, c.Dir, log)
		clients = append(clients, m)
		g.Go(func() error { return m.run(ctx) })
		if i >= c.Gossiping {
			continue
		}
		pool, err := gossip.New(gossip.Config{
			Self: gossip.Member{Name: string(m.id), Region: "global", Address: "127.0.0.1:1", Node: m.id},
			Bind: "127.0.0.1:0", Join: c.Join, Logger: log,
		})
		if err != nil {
			return fmt.Errorf("gossip of %s: %w", m.id, err)
		}
		g.Go(func() error { return pool.Run(ctx) })
	}
	g.Go(func() error {
		for _, m := range clients {
			select {
			case <-m.welcomed:
			case <-ctx.Done():
				return nil
			}
		}
		ready()
		return nil
	})
	return g.Wait()
}

// mergeStore holds the manifest of one merge, and is deleted with it.
type mergeStore struct {
	*store.Store
	dir string
}

func openStore(dir string) (*mergeStore, error) {
	storeDir, err := os.MkdirTemp(dir, "merge-")
	if err != nil {
		return nil, fmt.Errorf("create a directory for a merge: %w", err)
	}
	s, err := store.Open(storeDir, store.Options{})
	if err != nil {
		return nil, fmt.Errorf("open the merge store: %w", err)
	}
	return &mergeStore{s, storeDir}, nil
}

func (s *mergeStore) close() {
	_ = s.Close() // its contents are not needed
	_ = os.RemoveAll(s.dir)
}
