package consensus

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sheaf-run/agent/sheaf"
)

// Archive is the header of a saved snapshot. The file has the same format as those in the raft directory: header,
// body, and the sha256 of both at the end.
type Archive struct {
	Index   uint64 // of the last entry included
	Term    uint64
	Size    int64  // bytes of the body
	Servers []Peer // of the cluster at that time
}

func newArchive(m *raft.SnapshotMeta) Archive {
	return Archive{Index: m.Index, Term: m.Term, Size: m.Size, Servers: configPeers(m.Configuration)}
}

// ArchivePrefix is the beginning of every saved snapshot, in all versions.
const ArchivePrefix = snapshotMagicPrefix

// OpenArchive verifies an entire saved snapshot and returns its body. An invalid snapshot is ErrCorrupt, one of a
// newer version ErrForeign.
func OpenArchive(path string) (Archive, io.ReadCloser, error) {
	meta, f, offset, err := openHeader(path)
	if err == nil {
		err = verifyBody(f, path, meta, offset)
	}
	var corruption *sheaf.Error
	switch {
	case errors.Is(err, ErrForeign):
		return Archive{}, nil, sheaf.Invalid.Errorf("%s was written by a newer version", path).WithCause(ErrForeign).WithField(path).
			WithHint("use an agent of that version")
	case errors.Is(err, ErrCorrupt) && errors.As(err, &corruption):
		return Archive{}, nil, sheaf.Invalid.Errorf("%s is not a complete snapshot", path).WithCause(corruption.Err).WithField(path).
			WithHint("take another: agent operator snapshot save FILE")
	case err != nil:
		return Archive{}, nil, err
	}
	return newArchive(meta), snapshotBody{io.LimitReader(bufio.NewReaderSize(f, snapshotBuffer), meta.Size), f}, nil
}

// Save takes a snapshot of the state that this server has applied, and writes it to w.
func (n *Node) Save(ctx context.Context, w io.Writer) (Archive, error) {
	r := n.raft.Load()
	if r == nil {
		return Archive{}, sheaf.Unavailable.New("this server is starting")
	}
	meta, rc, err := n.takeSnapshot(ctx, r)
	if err != nil {
		return Archive{}, err
	}
	defer rc.Close()
	sum := sha256.New()
	dst := io.MultiWriter(w, sum)
	if err := writeHeader(dst, *meta); err != nil {
		return Archive{}, err
	}
	if _, err := io.CopyBuffer(struct{ io.Writer }{dst}, rc, make([]byte, snapshotBuffer)); err != nil {
		return Archive{}, fmt.Errorf("write the snapshot: %w", err)
	}
	_, err = w.Write(sum.Sum(nil))
	return newArchive(meta), err
}

// takeSnapshot takes a snapshot, or opens the latest one if nothing was applied since.
func (n *Node) takeSnapshot(ctx context.Context, r *raft.Raft) (*raft.SnapshotMeta, io.ReadCloser, error) {
	f := r.Snapshot()
	err := n.await(ctx, f)
	switch {
	case err == nil:
		return f.Open()
	case !errors.Is(err, raft.ErrNothingNewToSnapshot):
		return nil, nil, err
	}
	metas, err := n.snaps.List()
	if err != nil {
		return nil, nil, err
	}
	if len(metas) == 0 {
		return nil, nil, sheaf.Unavailable.New("there is nothing to save yet").WithHint("wait until the servers have a leader")
	}
	return n.snaps.Open(metas[0].ID)
}

// restoreTimeout is how long the servers may take to restore a snapshot.
const restoreTimeout = 10 * time.Minute

// Restore replaces the state of all servers with the body of an archive, which has the given size. This server remains the leader, and
// restarts Config.Lead. Earlier log entries are lost.
func (n *Node) Restore(ctx context.Context, a Archive, body io.Reader) error {
	r, err := n.leaderRaft()
	if err != nil {
		return err
	}
	return n.runExclusive(ctx, func() error {
		meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: a.Index, Term: a.Term, Size: a.Size, ID: "restored"}
		if err := r.Restore(meta, body, restoreTimeout); err != nil {
			return err
		}
		return n.recordSnapshot()
	})
}

// recordSnapshot records the size and the last index of the latest snapshot.
func (n *Node) recordSnapshot() error {
	metas, err := n.snaps.List()
	if err != nil {
		return err
	}
	if len(metas) > 0 {
		n.snapIndex.Store(metas[0].Index)
		n.snapBytes.Store(metas[0].Size)
	}
	return nil
}

// ScratchDir returns a directory for received files, on the same disk as the state; "" is the system's temporary directory.
func (n *Node) ScratchDir() string {
	if n.config.DataDir == "" {
		return ""
	}
	return filepath.Join(n.config.DataDir, "raft")
}
