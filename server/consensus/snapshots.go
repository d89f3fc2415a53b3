package consensus

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sheaf-run/agent/internal/durable"
)

// A snapshot is one file: snapshotMagic, the length of the header (uint32, big endian), the header (JSON of
// raft.SnapshotMeta), the body, and the sha256 of all these. It is renamed to its final name once it is durable, so a
// partial snapshot is never used.
const (
	snapshotMagic       = "sheaf-raft-snapshot 1\n"
	snapshotMagicPrefix = "sheaf-raft-snapshot "
	snapshotSuffix      = ".snap"
	// retainedSnapshots covers the latest snapshot, and one that an operator can go back to.
	retainedSnapshots = 2
	// maxSnapshotHeader is the maximum size of a header, which is read before the checksum is verified.
	maxSnapshotHeader = 1 << 20
	snapshotBuffer    = 256 << 10 // fewer, larger writes
)

// snapshotFiles is a raft.SnapshotStore in a directory. Unlike raft's own it never replaces a corrupt snapshot by an older one: the log
// entries after the older one are gone.
type snapshotFiles struct {
	dir        string
	verifiedID string // ID of the snapshot that verifyNewest has just verified
}

func openSnapshots(dir string) (*snapshotFiles, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the snapshot directory: %w", err)
	}
	partial, err := filepath.Glob(filepath.Join(dir, "*.tmp"))
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	for _, h := range partial {
		if err := os.Remove(h); err != nil {
			return nil, fmt.Errorf("remove unfinished snapshot: %w", err)
		}
	}
	return &snapshotFiles{dir: dir}, nil
}

func (s *snapshotFiles) path(id string) string { return filepath.Join(s.dir, id+snapshotSuffix) }

// ids lists the snapshots, latest first: the names sort by index, then by term.
func (s *snapshotFiles) ids() ([]string, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var ids []string
	for _, e := range entries {
		if id, ok := strings.CutSuffix(e.Name(), snapshotSuffix); ok {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	slices.Reverse(ids)
	return ids, nil
}

// verifyNewest verifies the latest snapshot. It returns nil if there is none.
func (s *snapshotFiles) verifyNewest() (*raft.SnapshotMeta, error) {
	ids, err := s.ids()
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	meta, f, err := s.openVerified(ids[0])
	if err != nil {
		return nil, err
	}
	f.Close()
	s.verifiedID = ids[0]
	return meta, nil
}

// List returns the latest snapshot, if any. Older ones are for operators.
func (s *snapshotFiles) List() ([]*raft.SnapshotMeta, error) {
	ids, err := s.ids()
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	meta, f, _, err := s.header(ids[0])
	if err != nil {
		return nil, err
	}
	f.Close()
	return []*raft.SnapshotMeta{meta}, nil
}

// Open verifies an entire snapshot and returns its body.
func (s *snapshotFiles) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id == s.verifiedID {
		s.verifiedID = ""
		meta, f, _, err := s.header(id)
		if err != nil {
			return nil, nil, err
		}
		return meta, snapshotBody{io.LimitReader(bufio.NewReaderSize(f, snapshotBuffer), meta.Size), f}, nil
	}
	meta, f, err := s.openVerified(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, snapshotBody{io.LimitReader(bufio.NewReaderSize(f, snapshotBuffer), meta.Size), f}, nil
}

type snapshotBody struct {
	io.Reader
	io.Closer
}

// header opens a snapshot and reads its header. The body begins at offset.
func (s *snapshotFiles) header(id string) (meta *raft.SnapshotMeta, f *os.File, offset int64, err error) {
	meta, f, offset, err = openHeader(s.path(id))
	if err == nil && meta.ID != id {
		f.Close()
		return nil, nil, 0, corruptionError(s.path(id), "the snapshot's header", errChecksum)
	}
	return meta, f, offset, err
}

// openVerified opens a snapshot, verifies its checksum, and positions f at its body.
func (s *snapshotFiles) openVerified(id string) (*raft.SnapshotMeta, *os.File, error) {
	meta, f, offset, err := s.header(id)
	if err != nil {
		return nil, nil, err
	}
	if err := verifyBody(f, s.path(id), meta, offset); err != nil {
		return nil, nil, err
	}
	return meta, f, nil
}

// openHeader opens a snapshot's file and reads its header. The body begins at offset.
func openHeader(path string) (meta *raft.SnapshotMeta, f *os.File, offset int64, err error) {
	f, err = os.Open(path)
	if err != nil {
		return nil, nil, 0, fmt.Errorf("open snapshot: %w", err)
	}
	fail := func(err error) (*raft.SnapshotMeta, *os.File, int64, error) {
		f.Close()
		return nil, nil, 0, err
	}
	st, err := f.Stat()
	if err != nil {
		return fail(fmt.Errorf("open snapshot: %w", err))
	}
	head := make([]byte, len(snapshotMagic)+4)
	if _, err := io.ReadFull(f, head); err != nil {
		return fail(corruptionError(path, "the snapshot's header", err))
	}
	if magic := head[:len(snapshotMagic)]; string(magic) != snapshotMagic {
		if bytes.HasPrefix(magic, []byte(snapshotMagicPrefix)) && magic[len(magic)-2] > '1' && magic[len(magic)-2] <= '9' {
			return fail(foreignDirError(filepath.Dir(path), fmt.Sprintf("%s was written by a newer version", path)).WithCause(errNewer))
		}
		return fail(corruptionError(path, "the snapshot's header", errChecksum))
	}
	n := binary.BigEndian.Uint32(head[len(snapshotMagic):])
	if n > maxSnapshotHeader {
		return fail(corruptionError(path, "the snapshot's header", errChecksum))
	}
	data := make([]byte, n)
	if _, err := io.ReadFull(f, data); err != nil {
		return fail(corruptionError(path, "the snapshot's header", err))
	}
	meta = new(raft.SnapshotMeta)
	if err := json.Unmarshal(data, meta); err != nil {
		return fail(corruptionError(path, "the snapshot's header", errChecksum))
	}
	offset = int64(len(head)) + int64(n)
	meta.Size = st.Size() - offset - sha256.Size
	if meta.Size < 0 {
		return fail(corruptionError(path, "the snapshot", io.ErrUnexpectedEOF))
	}
	return meta, f, offset, nil
}

// verifyBody verifies the checksum of a snapshot's file and positions f at its body. It closes f on an error.
func verifyBody(f *os.File, path string, meta *raft.SnapshotMeta, offset int64) error {
	fail := func(err error) error {
		f.Close()
		return corruptionError(path, "the snapshot", err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return fail(err)
	}
	sum := sha256.New()
	if _, err := io.CopyBuffer(struct{ io.Writer }{sum}, io.LimitReader(f, offset+meta.Size), make([]byte, snapshotBuffer)); err != nil {
		return fail(err)
	}
	want := make([]byte, sha256.Size)
	if _, err := io.ReadFull(f, want); err != nil {
		return fail(err)
	}
	if !bytes.Equal(want, sum.Sum(nil)) {
		return fail(errChecksum)
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return fail(err)
	}
	return nil
}

// writeHeader writes everything before a snapshot's body.
func writeHeader(w io.Writer, meta raft.SnapshotMeta) error {
	header, err := json.Marshal(meta)
	if err != nil {
		return fmt.Errorf("encode snapshot header: %w", err)
	}
	head := binary.BigEndian.AppendUint32([]byte(snapshotMagic), uint32(len(header)))
	_, err = w.Write(append(head, header...))
	return err
}

// Create begins a snapshot. It becomes the latest one when the sink is closed.
func (s *snapshotFiles) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	id := fmt.Sprintf("%020d-%020d-%d", index, term, time.Now().UnixMilli())
	f, err := os.OpenFile(s.path(id)+".tmp", os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create snapshot: %w", err)
	}
	sink := &snapshotSink{store: s, id: id, f: f, sum: sha256.New()}
	sink.w = bufio.NewWriterSize(io.MultiWriter(f, sink.sum), snapshotBuffer)
	if err := writeHeader(sink.w, raft.SnapshotMeta{Version: version, ID: id, Index: index, Term: term, Configuration: configuration,
		ConfigurationIndex: configurationIndex}); err != nil {
		return nil, errors.Join(fmt.Errorf("create snapshot: %w", err), sink.Cancel())
	}
	return sink, nil
}

// snapshotSink is a snapshot being written.
type snapshotSink struct {
	store *snapshotFiles
	id    string
	f     *os.File
	sum   hash.Hash
	w     *bufio.Writer
	done  bool
}

// ID returns the name of the snapshot.
func (k *snapshotSink) ID() string { return k.id }

// Write appends to the body.
func (k *snapshotSink) Write(p []byte) (int, error) { return k.w.Write(p) }

// Close makes the snapshot durable, and the latest one. After Cancel it does nothing.
func (k *snapshotSink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	err := k.w.Flush()
	if err == nil {
		_, err = k.f.Write(k.sum.Sum(nil))
	}
	if err == nil {
		err = k.f.Sync()
	}
	if closeErr := k.f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write snapshot: %w", err), k.remove())
	}
	if err := os.Rename(k.f.Name(), k.store.path(k.id)); err != nil {
		return fmt.Errorf("rename snapshot: %w", err)
	}
	if err := durable.SyncDir(k.store.dir); err != nil {
		return err
	}
	return k.store.reap()
}

// Cancel discards the snapshot. After Close it does nothing.
func (k *snapshotSink) Cancel() error {
	if k.done {
		return nil
	}
	k.done = true
	return errors.Join(k.f.Close(), k.remove())
}

func (k *snapshotSink) remove() error {
	if err := os.Remove(k.f.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove unfinished snapshot: %w", err)
	}
	return nil
}

func (s *snapshotFiles) reap() error {
	ids, err := s.ids()
	if err != nil {
		return err
	}
	for _, id := range ids[min(retainedSnapshots, len(ids)):] {
		if err := os.Remove(s.path(id)); err != nil {
			return fmt.Errorf("remove old snapshot: %w", err)
		}
	}
	return nil
}
