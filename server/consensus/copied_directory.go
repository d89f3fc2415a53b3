package consensus

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// LastAddress returns the address at which a data directory's server last ran, as the server itself recorded it, or ""
// if unknown. If the address is different now, the directory was moved or copied.
func LastAddress(dataDir, id string) string {
	data, err := os.ReadFile(filepath.Join(dataDir, "raft", serversName))
	var peers []Peer
	if err != nil || json.Unmarshal(data, &peers) != nil {
		return ""
	}
	return peerAddress(peers, id)
}

// MarkCopy marks a data directory as a copy, because the server with its ID was alive elsewhere; original describes that server. From then
// on the directory is rejected, even while the original is offline: a copy votes in the original's name, but lacks the entries that the
// original has acknowledged since. MarkCopy returns the error that explains this. If another agent uses the directory, that agent is the
// original, and MarkCopy leaves the directory unchanged.
func MarkCopy(dataDir, original string) error {
	dir := filepath.Join(dataDir, "raft")
	lock, err := lockDirectory(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	identity, err := peekIdentity(dir)
	if err != nil {
		return err
	}
	identity.CopyOf = original
	if err := identity.write(nil, dataDir); err != nil {
		return err
	}
	return copiedDirError(dataDir, original)
}

func copiedDirError(dataDir, original string) error {
	parent := filepath.Dir(dataDir)
	return sheaf.Conflict.Errorf("data directory %s is a copy of that of server %s, which is alive", parent, original).
		WithCause(ErrForeign).WithField("data_dir").
		WithHint("to make this a new server, run `agent operator raft reset -data-dir " + parent +
			"` and start it: it gets the state from the others")
}

// isStaleCopy reports whether a server at a new address has a shorter log than this leader has already seen from it. Its directory is then
// an older copy, and the original may only be offline.
func (n *Node) isStaleCopy(ctx context.Context, m Member) (bool, error) {
	servers, _, _ := n.Health()
	i := slices.IndexFunc(servers, func(h Health) bool { return h.ID == m.ID })
	if i < 0 || servers[i].LastIndex == 0 {
		return false, nil
	}
	stats, err := n.config.Stats(ctx, m.Address)
	if err != nil {
		return false, err
	}
	if stats.LastIndex == 0 {
		return false, sheaf.Unavailable.Errorf("server %s at %s is starting", m.ID, m.Address)
	}
	return stats.LastIndex < servers[i].LastIndex, nil
}
