package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// serversName is the file with the last known list of servers. It is for operators, and for Reset, which cannot read it from a corrupt log.
const serversName = "servers.json"

// writeServers writes a configuration to that file. The file is not part of raft's own state, so a failure is only
// logged.
func (n *Node) writeServers(c raft.Configuration) {
	if n.config.DataDir == "" || len(c.Servers) == 0 {
		return
	}
	data, err := json.MarshalIndent(configPeers(c), "", "  ")
	if err == nil {
		err = n.disk().WriteFile(filepath.Join(n.config.DataDir, "raft", serversName), append(data, '\n'))
	}
	if err != nil {
		n.config.Logger.Warn("cannot write the list of servers", "error", err)
	}
}

// Reset moves a server's raft directory aside and gives the server a new ID. The server then starts empty in the same
// cluster, and the leader adds it. A voter must not return under its old ID without its votes and entries: the cluster
// would rely on entries that the server acknowledged and no longer has. Without force, Reset fails if no other server
// is known to have the state. It returns the new location of the old directory, and the new ID.
func Reset(dataDir, newID string, force bool) (moved string, err error) {
	dir := filepath.Join(dataDir, "raft")
	lock, err := lockDirectory(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return "", sheaf.NotFound.Errorf("%s contains no server data", dataDir).WithField("data-dir").
			WithHint("use the data_dir of the configuration")
	}
	if err != nil {
		return "", err
	}
	defer lock.Close()
	identity, err := peekIdentity(dir)
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return "", err
	}
	others := 0
	if err != nil {
		others = -1 // the list includes this server
	}
	data, _ := os.ReadFile(filepath.Join(dir, serversName))
	var peers []Peer
	if json.Unmarshal(data, &peers) == nil {
		for _, p := range peers {
			if p.ID != identity.Server && p.Voter {
				others++
			}
		}
	}
	if others <= 0 && !force {
		return "", sheaf.Conflict.New("no other server is known to have this state: a reset would lose it").WithField("data-dir").
			WithHint("restore the directory from a backup, or use -force to start empty")
	}
	moved = fmt.Sprintf("%s.reset-%s", dir, time.Now().UTC().Format("20060102T150405Z"))
	if err := durable.Rename(dir, moved); err != nil {
		return "", fmt.Errorf("move the raft directory aside: %w", err)
	}
	if identity.Region == "" {
		return moved, nil // the identity file is corrupt: it starts as a new server and finds its cluster by gossip
	}
	return moved, Identity{Format: dirFormat(level.First), Server: newID, Region: identity.Region, Cluster: identity.Cluster}.write(nil,
		dataDir)
}

// StoredID returns the ID of the server that owns a data directory, or "" if it is unknown.
func StoredID(dataDir string) string {
	identity, _ := peekIdentity(filepath.Join(dataDir, "raft")) // ReadIdentity reports a corrupt file
	return identity.Server
}

// peekIdentity reads the identity without checking the owner.
func peekIdentity(dir string) (Identity, error) {
	path := filepath.Join(dir, "identity.json")
	data, err := os.ReadFile(path)
	var form struct {
		Identity
		Sum string `json:"sum"`
	}
	if err == nil {
		err = json.Unmarshal(data, &form)
	}
	if err == nil && form.Sum != form.Identity.checksum() {
		err = errChecksum
	}
	if err != nil {
		return Identity{}, corruptionError(path, "the identity file", err)
	}
	return form.Identity, nil
}

// Recover makes the remaining servers a cluster again after a permanent loss of the quorum. Run it on each of them
// with the same list, while the agents are stopped. All entries in this server's log count as committed from then on.
// machine must be empty.
func Recover(dataDir string, peers []Peer, machine Machine, log *slog.Logger) (Archive, error) {
	identity, err := peekIdentity(filepath.Join(dataDir, "raft"))
	if errors.Is(err, fs.ErrNotExist) {
		return Archive{}, sheaf.NotFound.Errorf("%s contains no server data", dataDir).WithField("data-dir").
			WithHint("use the data_dir of the configuration")
	}
	if err != nil {
		return Archive{}, err
	}
	var c raft.Configuration
	self := false
	for _, p := range peers {
		suffrage := raft.Voter
		if !p.Voter {
			suffrage = raft.Nonvoter
		}
		self = self || p.ID == identity.Server && p.Voter
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Address), Suffrage: suffrage})
	}
	if !self {
		return Archive{}, sheaf.Invalid.Errorf("the list does not include this server, %s", identity.Server).WithField("peers").
			WithHint("list all remaining servers, including this one, and use the same list on each")
	}
	n := &Node{config: Config{Identity: identity, DataDir: dataDir, Logger: log}, failed: make(chan error, 1),
		snapshotDue: make(chan struct{}, 1)}
	n.cluster.Store(&identity.Cluster)
	closeStore, _, err := n.open()
	if err != nil {
		return Archive{}, err
	}
	defer closeStore()
	conf := n.raftConfig(true)
	var failure error
	replay := &fsmAdapter{machine: machine, fatal: func(err error) { failure = err }, applied: &n.applied}
	err = raft.RecoverCluster(conf, replay, n.store, n.store, n.snaps, nopTransport{}, c)
	if err = errors.Join(failure, err); err != nil {
		return Archive{}, fmt.Errorf("recover the cluster: %w", err)
	}
	n.writeServers(c)
	if identity.CopyOf != "" { // the operator chose this copy to continue
		identity.CopyOf = ""
		if err := identity.write(nil, dataDir); err != nil {
			return Archive{}, err
		}
	}
	metas, err := n.snaps.List()
	if err != nil || len(metas) == 0 {
		return Archive{}, fmt.Errorf("recover the cluster: find the new snapshot: %w", err)
	}
	return newArchive(metas[0]), nil
}

// nopTransport is the transport of a raft instance that is not running.
type nopTransport struct{ raft.Transport }
