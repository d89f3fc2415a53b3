package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/consensus"
)

// ResetServer lets the server of a data directory rejoin its cluster as a new server. The server must not be running.
// ResetServer returns the new location of the old raft directory. See consensus.Reset.
func ResetServer(dataDir string, force bool) (moved string, err error) {
	dir := filepath.Join(dataDir, "server")
	if err := checkDataOwner(dir); err != nil {
		return "", err
	}
	path := filepath.Join(dir, "id")
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read the server's ID: %w", err)
	}
	id := consensus.NewID()
	if end := strings.LastIndexByte(string(old), '-'); end > 0 {
		id = string(api.NewRunID(string(old[:end])))
	}
	// The new ID is written first: if this is interrupted, no empty log exists under the old ID.
	if len(old) > 0 {
		if err := durable.WriteFile(path, []byte(id)); err != nil {
			return "", fmt.Errorf("write the server's new ID: %w", err)
		}
	}
	moved, err = consensus.Reset(dir, id, force)
	if err != nil && moved == "" && len(old) > 0 {
		err = errors.Join(err, durable.WriteFile(path, old))
	}
	return moved, err
}

// RecoverServer forms a cluster of the remaining servers, given as a map from ID to RPC address, from the data
// directory of a stopped server. It returns the index of the last entry.
func RecoverServer(dataDir string, remaining map[string]string, log *slog.Logger) (uint64, error) {
	dir := filepath.Join(dataDir, "server")
	if err := checkDataOwner(dir); err != nil {
		return 0, err
	}
	var peers []consensus.Peer
	for id, address := range remaining {
		peers = append(peers, consensus.Peer{ID: id, Address: address, Voter: true})
	}
	a, err := server.Recover(dir, peers, log)
	return a.Index, err
}

// InspectSnapshot verifies a saved snapshot and describes its contents.
func InspectSnapshot(path string) (api.SnapshotInfo, error) {
	got, err := server.Inspect(path)
	if err != nil { // the archive is set only if its checksum is right
		return api.SnapshotInfo{Index: got.Archive.Index, Term: got.Archive.Term, Bytes: got.Archive.Size}, err
	}
	info := api.SnapshotInfo{
		Index: got.Archive.Index, Term: got.Archive.Term, Time: time.UnixMilli(got.State.TimeMs).UTC(), Cluster: got.State.Cluster.ID,
		Region: cmp.Or(got.State.Federation, got.State.Cluster.Region), Runs: got.State.Runs, Nodes: got.State.Nodes,
		Bytes: got.Archive.Size,
	}
	for _, x := range got.State.Sections {
		info.Tables = append(info.Tables, api.SnapshotTable{Name: x.Kind, Rows: x.Count, Bytes: x.Bytes})
	}
	return info, nil
}
