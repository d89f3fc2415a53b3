package state

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Summary describes the contents of a snapshot, without its rows.
type Summary struct {
	Index    uint64    `json:"index"` // of the last entry applied
	TimeMs   int64     `json:"time"`  // cluster time, Unix ms
	Cluster  Cluster   `json:"cluster"`
	Level    uint32    `json:"level,omitempty"`
	Runs     int       `json:"runs"`
	Nodes    int       `json:"nodes"`
	Sections []Section `json:"sections"` // by kind, in the order of first appearance
}

// Section summarizes all sections of one kind.
type Section struct {
	Kind  string `json:"kind"`
	Count int    `json:"count"`
	Bytes int64  `json:"bytes"`
}

// kindNames maps the kinds of sections to readable names.
var kindNames = map[byte]string{
	kindMeta: "meta", kindNode: "nodes", kindRun: "runs", kindPage: "partitions", kindChunk: "manifests",
	kindBackup: "backups", kindCarryover: "carryovers", kindTombstone: "tombstones", kindJoinToken: "join_tokens", kindUpload: "uploads",
	kindPool: "pools", kindUsage: "usage", kindRows: "rows", kindNotification: "notifications",
	kindSecret: "secrets", kindStanding: "standing", kindPolicy: "acl_policies", kindToken: "acl_tokens", kindNamespace: "namespaces",
}

// Inspect reads a whole snapshot and summarizes it. It counts sections of unknown kinds too, and verifies every
// checksum.
func Inspect(r io.Reader) (Summary, error) {
	f := &frameReader{r: bufio.NewReaderSize(r, 1<<20)}
	if err := f.header(); err != nil {
		return Summary{}, fmt.Errorf("inspect: %w", err)
	}
	var s Summary
	indexByKind := map[byte]int{}
	for {
		kind, data, err := f.section()
		if err != nil {
			return s, fmt.Errorf("inspect: %w", err)
		}
		switch kind {
		case kindEnd:
			if len(data) != 8 || binary.LittleEndian.Uint64(data) != f.count-1 {
				return s, fmt.Errorf("inspect: %w: sections are missing", ErrCorrupt)
			}
			return s, nil
		case kindMeta:
			var m meta
			if err := json.Unmarshal(data, &m); err != nil {
				return s, fmt.Errorf("inspect: %w: %w", ErrCorrupt, err)
			}
			s.Index, s.TimeMs, s.Cluster, s.Level = m.Index, m.TimeMs, m.Cluster, m.Level
		case kindRun:
			s.Runs++
		case kindNode:
			s.Nodes++
		}
		i, ok := indexByKind[kind]
		if !ok {
			i = len(s.Sections)
			indexByKind[kind] = i
			name := kindNames[kind]
			if name == "" {
				name = fmt.Sprintf("kind %d", kind)
			}
			s.Sections = append(s.Sections, Section{Kind: name})
		}
		s.Sections[i].Count++
		s.Sections[i].Bytes += int64(len(data))
	}
}

// Adopt copies a snapshot for a restore: it changes the cluster to c, and raises the epoch above after, so that other regions detect the
// rollback. It ends this region's shares of their runs, because it may have reported results since that the snapshot lacks; their homes
// then assign the partitions again. It ends listings of inputs for runs over several regions, because the files may have changed since. It
// rejects a snapshot of another region.
func Adopt(w io.Writer, r io.Reader, c Cluster, after uint32) error {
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
			if m.Level >= level.Regions && m.Cluster.ID != c.ID && m.Authority == "" {
				m.Predecessor = m.Cluster.ID
			}
			m.Cluster = c
			if m.Level >= level.Regions {
				m.Epoch = max(m.Epoch, after) + 1
			}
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
		case kindEnd:
			if err := out.section(kind, binary.LittleEndian.AppendUint64(nil, out.count)); err != nil {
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
