package server

import (
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/server/events"
	"github.com/sheaf-run/agent/server/state"
)

// Recover makes the remaining servers a cluster again, using the data directory of a stopped server. See
// consensus.Recover.
func Recover(dataDir string, peers []consensus.Peer, log *slog.Logger) (consensus.Archive, error) {
	chunks, err := state.OpenFileChunks(nil, filepath.Join(dataDir, "manifests"))
	if err != nil {
		return consensus.Archive{}, fmt.Errorf("open the shard manifests: %w", err)
	}
	m := newMachine(&Server{store: state.New(chunks), events: events.New(), requesters: newRequesters(),
		levels:          newLevelTracker(level.Newest),
		identityChanged: make(chan struct{}, 1)})
	return consensus.Recover(dataDir, peers, m, log)
}
