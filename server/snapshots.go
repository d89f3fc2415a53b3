package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// SaveSnapshot writes a snapshot of everything acknowledged to w, in the format that consensus.OpenArchive reads.
func (s *Server) SaveSnapshot(ctx context.Context, w io.Writer) error {
	if _, err := s.currentTerm(); err != nil {
		return err
	}
	if err := s.node.Barrier(ctx); err != nil {
		return err
	}
	_, err := s.node.Save(ctx, w)
	return err
}

// Restored describes a state that was restored.
type Restored struct {
	state.Summary
	Rollback state.Rollback
}

// RestoreSnapshot reads and verifies such a snapshot and replaces the state of all servers with it. It rejects a snapshot of another
// cluster (Conflict) unless force is set, and changes nothing in this case.
func (s *Server) RestoreSnapshot(ctx context.Context, r io.Reader, force bool) (Restored, error) {
	if _, err := s.currentTerm(); err != nil {
		return Restored{}, err
	}
	dir, err := os.MkdirTemp(s.node.ScratchDir(), "restore-")
	if err != nil {
		return Restored{}, fmt.Errorf("create a directory for the snapshot: %w", err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "snapshot")
	if err := receiveSnapshot(path, r); err != nil {
		return Restored{}, err
	}
	info, err := Inspect(path)
	if err != nil {
		var apiErr *sheaf.Error
		if errors.As(err, &apiErr) && apiErr.Field == path { // the sender does not know this path
			apiErr.Field, apiErr.Msg = "snapshot", strings.ReplaceAll(apiErr.Msg, path, "the file sent")
		}
		return Restored{}, err
	}
	archive := info.Archive
	if supported, _ := s.supportedLevel(ctx); info.State.Level > max(supported, s.store.Snapshot().Level()) {
		return Restored{}, sheaf.Conflict.Errorf("the snapshot is at level %d, but not all servers support more than level %d",
			info.State.Level, supported).WithField("snapshot").WithHint("`agent operator level` shows which servers to upgrade first")
	}
	current := s.store.Snapshot()
	cluster := current.Cluster()
	if cluster.ID != info.State.Cluster.ID && !force {
		return Restored{}, sheaf.Conflict.Errorf("the snapshot is from cluster %s, but this is cluster %s",
			info.State.Cluster.ID, cluster.ID).
			WithField("snapshot").WithHint("use -force to restore it in this cluster")
	}
	rollback, err := findRollback(path, current)
	if err != nil {
		return Restored{}, err
	}
	if path, archive.Size, err = rewriteSnapshot(dir, path, current); err != nil {
		return Restored{}, err
	}
	body, err := os.Open(path)
	if err != nil {
		return Restored{}, fmt.Errorf("read the snapshot: %w", err)
	}
	defer body.Close()
	replaced, err := s.backUpState(ctx)
	if err != nil { // a full or broken disk must not prevent a restore, which may be the remedy
		s.config.Logger.Warn("cannot save the state that a restore replaces", "error", err)
	}
	s.config.Logger.Warn("restoring a snapshot", "index", info.State.Index, "runs", info.State.Runs, "nodes", info.State.Nodes,
		"replaced", replaced)
	s.restored.Store(true) // set before the term that begins with the restore
	if err := s.node.Restore(ctx, archive, body); err != nil {
		return Restored{}, err
	}
	return Restored{info.State, rollback}, nil
}

func findRollback(path string, present *state.Snapshot) (state.Rollback, error) {
	_, body, err := consensus.OpenArchive(path)
	if err != nil {
		return state.Rollback{}, err
	}
	defer body.Close()
	return state.FindRollback(body, present, time.Now().UnixMilli())
}

// maxReplacedStates is the number of replaced states that a server keeps.
const maxReplacedStates = 3

// backUpState saves the state that a restore is about to replace, so that an operator can undo the restore of an incorrect snapshot. It
// returns the file's path, or "" for a server without a data directory.
func (s *Server) backUpState(ctx context.Context) (path string, err error) {
	if s.config.DataDir == "" {
		return "", nil
	}
	dir := filepath.Join(s.config.DataDir, "replaced")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("create the directory of replaced states: %w", err)
	}
	f, err := os.CreateTemp(dir, "part-")
	if err != nil {
		return "", fmt.Errorf("write the replaced state: %w", err)
	}
	defer func() { _ = os.Remove(f.Name()) }() // does nothing after the rename
	err = s.SaveSnapshot(ctx, f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("write the replaced state: %w", err)
	}
	path = filepath.Join(dir, time.Now().UTC().Format("20060102T150405.000Z")+".snap")
	if err := durable.Rename(f.Name(), path); err != nil {
		return "", fmt.Errorf("write the replaced state: %w", err)
	}
	retained, err := filepath.Glob(filepath.Join(dir, "*.snap")) // sorted by name, and so by age
	for i := 0; err == nil && i < len(retained)-maxReplacedStates; i++ {
		if retained[i] != path {
			err = os.Remove(retained[i])
		}
	}
	if err != nil {
		return path, fmt.Errorf("delete older replaced states: %w", err)
	}
	return path, nil
}

// SnapshotInfo describes a saved snapshot.
type SnapshotInfo struct {
	Archive consensus.Archive
	State   state.Summary
}

// Inspect verifies a saved snapshot and returns its description.
func Inspect(path string) (SnapshotInfo, error) {
	a, body, err := consensus.OpenArchive(path)
	if err != nil {
		return SnapshotInfo{}, err
	}
	defer body.Close()
	s, err := state.Inspect(body)
	if err != nil {
		err = sheaf.Invalid.Errorf("%s contains no state", path).WithCause(err).WithField(path)
	}
	return SnapshotInfo{a, s}, err
}

// receiveSnapshot writes a snapshot from r to a file. It stops early if the data does not begin like a snapshot.
func receiveSnapshot(path string, r io.Reader) error {
	head := make([]byte, len(consensus.ArchivePrefix))
	switch _, err := io.ReadFull(r, head); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), err == nil && string(head) != consensus.ArchivePrefix:
		return sheaf.Invalid.New("the file sent is not a complete snapshot").WithField("snapshot").
			WithHint("send a file that `agent operator snapshot save` wrote")
	case err != nil:
		return fmt.Errorf("receive the snapshot: %w", err)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("receive the snapshot: %w", err)
	}
	_, err = io.Copy(f, io.MultiReader(bytes.NewReader(head), r))
	if err = cmp.Or(err, f.Close()); err != nil {
		return fmt.Errorf("receive the snapshot: %w", err)
	}
	return nil
}

// rewriteSnapshot writes the state of a saved snapshot to a file without a header, as the successor of the present state.
func rewriteSnapshot(dir, path string, present *state.Snapshot) (adopted string, size int64, err error) {
	_, body, err := consensus.OpenArchive(path)
	if err != nil {
		return "", 0, err
	}
	defer body.Close()
	adopted = filepath.Join(dir, "adopted")
	f, err := os.OpenFile(adopted, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return "", 0, fmt.Errorf("rewrite the snapshot: %w", err)
	}
	err = state.Adopt(f, body, present)
	if err = cmp.Or(err, f.Close()); err != nil {
		return "", 0, err
	}
	st, err := os.Stat(adopted)
	if err != nil {
		return "", 0, fmt.Errorf("rewrite the snapshot: %w", err)
	}
	return adopted, st.Size(), nil
}
