package state

import (
	"bufio"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/sheaf"
)

// Adopt copies a snapshot that is to replace the present state. It keeps the present cluster with its members, and raises the epoch, so
// that other regions detect the rollback. It ends this region's shares of their runs, because it may have reported results since that the
// snapshot lacks; their homes then assign the partitions again. It ends listings of inputs for runs over several regions, because the files
// may have changed since. It rejects a snapshot of another region.
//
// The snapshot keeps its level. The next term raises it by a log entry, which also converts what the levels between have changed.
func Adopt(w io.Writer, r io.Reader, present *Snapshot) error {
	c := present.Cluster()
	in := &frameReader{r: bufio.NewReaderSize(r, 1<<20)}
	if err := in.header(); err != nil {
		return fmt.Errorf("read the snapshot: %w", err)
	}
	buf := bufio.NewWriterSize(w, 1<<20)
	out := &frameWriter{w: buf}
	if err := out.header(in.version); err != nil {
		return err
	}
	var m meta
	ended := map[sheaf.RunID]bool{} // shares that were live
	for {
		kind, data, err := in.section()
		if err != nil {
			return fmt.Errorf("read the snapshot: %w", err)
		}
		switch kind {
		case kindMeta:
			if err := decodeStrict(data, &m); err != nil {
				return fmt.Errorf("read the snapshot: %w", err)
			}
			if m.Cluster.Region != c.Region {
				return sheaf.Conflict.Errorf("the snapshot is of region %q, and this is %q", m.Cluster.Region, c.Region)
			}
			if m.Cluster.ID != c.ID && m.Authority == "" {
				m.Predecessor = m.Cluster.ID
			}
			m.Cluster, m.Epoch, m.Restored = c, max(m.Epoch, present.Epoch())+1, m.Index
			err = out.json(kindMeta, m)
		case kindRun:
			rec := runRecord{Run: new(Run)}
			if err := decodeStrict(data, &rec); err != nil {
				return fmt.Errorf("read the snapshot: %w", err)
			}
			if rec.Spread != nil && rec.Split.Active {
				rec.Split.Drop()
				err = out.json(kind, rec)
				break
			}
			if rec.Share == nil || rec.Status.Terminal() {
				err = out.section(kind, data)
				break
			}
			ended[rec.ID] = true
			rec.Status, rec.Stop, rec.Backups, rec.EndedMs = sheaf.RunCancelled, StopCancelled, 0, m.TimeMs
			err = out.json(kind, rec)
		case kindBackup:
			var x Backup
			if err := decodeStrict(data, &x); err != nil {
				return fmt.Errorf("read the snapshot: %w", err)
			}
			if !ended[x.Run] {
				err = out.section(kind, data)
			}
		case kindMember, kindClusterToken:
		case kindEnd:
			if err := present.finishSections(out, memberTables); err != nil {
				return fmt.Errorf("write the snapshot: %w", err)
			}
			return buf.Flush()
		default:
			err = out.section(kind, data)
		}
		if err != nil {
			return fmt.Errorf("write the snapshot: %w", err)
		}
	}
}
