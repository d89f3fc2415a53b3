package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

const (
	raftEntry       = 1 << 10 // bytes
	raftConcurrency = 64
)

// noopFSM is a state machine without state.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("snapshots are not supported")
}
func (noopFSM) Restore(r io.ReadCloser) error { return r.Close() }

// raftRate returns how many entries of 1 KiB a single voter of hashicorp/raft commits to disk per second, with 64
// concurrent requests, in this process and without any other work.
func (b *bench) raftRate(ctx context.Context) (rate float64, err error) {
	dir, err := os.MkdirTemp(b.root, "raft-")
	if err != nil {
		return 0, fmt.Errorf("create a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	store, err := raftboltdb.NewBoltStore(filepath.Join(dir, "log"))
	if err != nil {
		return 0, fmt.Errorf("create raft's log: %w", err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	config := raft.DefaultConfig()
	config.LocalID, config.LogOutput, config.MaxAppendEntries = "bare", io.Discard, 512
	config.SnapshotThreshold = 1 << 40
	address, transport := raft.NewInmemTransport("")
	snapshots := raft.NewDiscardSnapshotStore()
	if err := raft.BootstrapCluster(config, store, store, snapshots, transport,
		raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: address}}}); err != nil {
		return 0, fmt.Errorf("start raft: %w", err)
	}
	node, err := raft.NewRaft(config, noopFSM{}, store, store, snapshots, transport)
	if err != nil {
		return 0, fmt.Errorf("start raft: %w", err)
	}
	defer func() { err = errors.Join(err, node.Shutdown().Error()) }()
	select {
	case <-node.LeaderCh():
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	var entries atomic.Int64
	var all sync.WaitGroup
	errs := make(chan error, raftConcurrency)
	entry, start := make([]byte, raftEntry), time.Now()
	for range raftConcurrency {
		all.Go(func() {
			for time.Since(start) < baselineDuration {
				if err := node.Apply(entry, partTimeout).Error(); err != nil {
					errs <- fmt.Errorf("commit to raft: %w", err)
					return
				}
				entries.Add(1)
			}
		})
	}
	all.Wait()
	elapsed := time.Since(start)
	close(errs)
	return float64(entries.Load()) / elapsed.Seconds(), <-errs
}
