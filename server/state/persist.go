package state

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/go-memdb"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// runRecord is the row of a run in a snapshot.
type runRecord struct {
	*Run
	Partitions int `json:"partitions"` // 0 while their number is unknown, -1 for none
}

// plainTable is a table whose rows are sections of a snapshot by themselves.
type plainTable struct {
	name   string
	kind   byte
	newRow func() any
}

func newRow[T any]() any { return new(T) }

// Snapshots and digests have these groups in different orders, and both must stay equal to those of earlier releases.
var (
	workTables = []plainTable{
		{tableBackups, kindBackup, newRow[Backup]},
		{tableCarryovers, kindCarryover, newRow[Carryover]},
		{tableTombstones, kindTombstone, newRow[Tombstone]},
		{tableSecrets, kindSecret, newRow[Secret]},
		{tableStanding, kindStanding, newRow[Standing]},
		{tableNotifications, kindNotification, newRow[Notification]},
		{tableUploads, kindUpload, newRow[Upload]},
	}
	capacityTables = []plainTable{
		{tablePools, kindPool, newRow[Pool]},
		{tableJoinTokens, kindJoinToken, newRow[JoinToken]},
		{tableUsage, kindUsage, newRow[DailyUsage]},
	}
	accessTables = []plainTable{
		{tablePolicies, kindPolicy, newRow[Policy]},
		{tableTokens, kindToken, newRow[Token]},
		{tableNamespaces, kindNamespace, newRow[Namespace]},
	}
	memberTables = []plainTable{
		{tableMembers, kindMember, newRow[Member]},
		{tableClusterTokens, kindClusterToken, newRow[ClusterToken]},
	}
	plainTables = slices.Concat(workTables, capacityTables, accessTables, memberTables)
)

// Persist writes the snapshot with the chunks of the manifests. It needs only as much memory as the largest row. The
// state may change meanwhile.
func (s *Snapshot) Persist(w io.Writer, chunks ChunkStore) error {
	buf := bufio.NewWriterSize(w, 1<<20)
	f := &frameWriter{w: buf}
	if err := f.header(snapshotVersion(s.meta.Level)); err != nil {
		return err
	}
	if err := s.sections(f, chunks); err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	return buf.Flush()
}

func (s *Snapshot) sections(f *frameWriter, chunks ChunkStore) error {
	if err := f.json(kindMeta, s.meta); err != nil {
		return err
	}
	for n := range s.allNodes() {
		if err := f.json(kindNode, n); err != nil {
			return err
		}
	}
	for r := range s.Runs() {
		if err := r.persist(f, chunks); err != nil {
			return fmt.Errorf("run %s: %w", r.ID, err)
		}
	}
	return s.finishSections(f, plainTables)
}

// finishSections writes the rows of some tables, and the end of a snapshot.
func (s *Snapshot) finishSections(f *frameWriter, tables []plainTable) error {
	for _, t := range tables {
		for row := range scan[any](s, t.name, byID, nil) {
			for _, slice := range storedSlices(row) {
				if err := f.json(kindSlice, slice); err != nil {
					return err
				}
			}
			if err := f.json(t.kind, row); err != nil {
				return err
			}
		}
	}
	return f.section(kindEnd, binary.LittleEndian.AppendUint64(nil, f.count))
}

// storedSlices returns the slices of a row that is a standing job. Together they may be too large for its section.
func storedSlices(row any) []*Slice {
	if x, ok := row.(*Standing); ok && x.Slices != nil {
		return x.Slices.All
	}
	return nil
}

func (r *Run) persist(f *frameWriter, chunks ChunkStore) error {
	if err := f.json(kindRun, r.record()); err != nil {
		return err
	}
	if r.Partitions != nil {
		for k, b := range r.Partitions.Encoded() {
			if err := f.section(kindPage, binary.LittleEndian.AppendUint32(nil, uint32(k)), b); err != nil {
				return err
			}
		}
	}
	if r.Links != nil { // a snapshot with a corrupt chunk of theirs could not be restored
		if _, err := readManifest(chunks, r); err != nil {
			return err
		}
	}
	if err := f.chunks(kindChunk, chunks, r.ID, r.Manifest.Attempt, r.Manifest.Chunks); err != nil {
		return err
	}
	return f.chunks(kindRows, chunks, r.ID, RowsAttempt, r.Rows)
}

// chunks writes the chunks of a manifest, or those of a table.
func (f *frameWriter) chunks(kind byte, from ChunkStore, run sheaf.RunID, attempt uint32, index []Chunk) error {
	for _, c := range index {
		b, err := from.Get(run, attempt, c.Offset, c.Length)
		if err != nil {
			return fmt.Errorf("read its manifest: %w", err)
		}
		if err := f.section(kind, binary.LittleEndian.AppendUint64(nil, uint64(c.Offset)), b); err != nil {
			return err
		}
	}
	return nil
}

func (r *Run) record() runRecord {
	rec := runRecord{Run: r}
	if r.Partitions != nil {
		rec.Partitions = r.Partitions.Len()
		if rec.Partitions == 0 {
			rec.Partitions = -1
		}
	}
	return rec
}

// Restore replaces the whole state with a snapshot. An error leaves the state unchanged.
func (s *Store) Restore(r io.Reader) error {
	f := &frameReader{r: bufio.NewReaderSize(r, 1<<20)}
	if err := f.header(); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	l := &loader{chunks: s.chunks, db: newDB()}
	l.mem = l.db.Txn(true)
	for {
		kind, data, err := f.section()
		if err != nil {
			return fmt.Errorf("restore: %w", err)
		}
		if kind == kindEnd {
			if len(data) != 8 || binary.LittleEndian.Uint64(data) != f.count-1 {
				return fmt.Errorf("restore: %w: sections are missing", ErrCorrupt)
			}
			break
		}
		if err := l.load(kind, data); err != nil {
			return fmt.Errorf("restore: section %d: %w", f.count-1, err)
		}
	}
	if f.version != snapshotVersion(l.meta.Level) {
		return fmt.Errorf("restore: %w: its header has version %d, and its state is at level %d", ErrCorrupt, f.version, l.meta.Level)
	}
	if err := l.finish(); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	l.mem.Commit()
	s.reset(l.db, l.meta)
	now := s.Snapshot()
	if err := s.chunks.Retain(func(id sheaf.RunID) bool { return now.Run(id) != nil }); err != nil {
		return fmt.Errorf("restore: delete manifests of runs that are gone: %w", err)
	}
	return s.chunks.Sync()
}

// loader puts sections into a new database. It writes the bytes of manifests to the chunk store immediately. They either replace the same
// bytes, or belong to a run that Retain deletes.
type loader struct {
	chunks ChunkStore
	db     *memdb.MemDB
	mem    *memdb.Txn
	meta   meta
	run    *Run // the run to which pages and chunks belong
	pages  *table.Decoder
	slices []*Slice // of the next standing job
}

func (l *loader) load(kind byte, data []byte) error {
	switch kind {
	case kindMeta:
		return decodeStrict(data, &l.meta)
	case kindSlice:
		s := new(Slice)
		err := decodeStrict(data, s)
		s.complete(level.DateRule(l.meta.Level))
		l.slices = append(l.slices, s)
		return err
	case kindStanding:
		x := new(Standing)
		if l.meta.Level >= level.Slices {
			x.Slices, l.slices = NewSliceTable(l.slices), nil
		}
		return insert(l.mem, tableStanding, data, x)
	case kindNode:
		return insert(l.mem, tableNodes, data, new(Node))
	case kindRun:
		if err := l.finish(); err != nil {
			return err
		}
		return l.begin(data)
	case kindPage:
		if l.pages == nil || len(data) < 4 {
			return fmt.Errorf("%w: a page without its run", ErrCorrupt)
		}
		return l.pages.Page(int(binary.LittleEndian.Uint32(data)), data[4:])
	case kindChunk, kindRows:
		if l.run == nil || len(data) < 8 {
			return fmt.Errorf("%w: a chunk without its run", ErrCorrupt)
		}
		attempt := l.run.Manifest.Attempt
		if kind == kindRows {
			attempt = RowsAttempt
		}
		return l.chunks.Put(l.run.ID, attempt, int64(binary.LittleEndian.Uint64(data)), data[8:])
	}
	for _, t := range plainTables {
		if t.kind == kind {
			return insert(l.mem, t.name, data, t.newRow())
		}
	}
	return fmt.Errorf("%w: it has sections of kind %d", ErrNewer, kind)
}

// begin starts a run with its row. Its pages and chunks follow.
func (l *loader) begin(data []byte) error {
	rec := runRecord{Run: &Run{digest: new(atomic.Uint64)}}
	if err := decodeStrict(data, &rec); err != nil {
		return err
	}
	l.run = rec.Run
	l.run.Job = new(sheaf.Job)
	if err := json.Unmarshal(l.run.JobJSON, l.run.Job); err != nil {
		return fmt.Errorf("the job of %s: %w", l.run.ID, err)
	}
	l.run.internJob(l.mem)
	l.run.pin()
	if l.run.Memory > 0 {
		l.run.SetMemory(l.run.Memory)
	}
	if rec.Partitions != 0 {
		l.pages = table.NewDecoder(max(rec.Partitions, 0))
	}
	return nil
}

// finish inserts the current run, which is now complete.
func (l *loader) finish() error {
	r := l.run
	if r == nil {
		return nil
	}
	if l.pages != nil {
		r.Partitions = l.pages.Table()
	}
	if r.Partitions != nil && r.IsDownstream() && r.Job.IsLinked() {
		manifest, err := readManifest(l.chunks, r)
		if err == nil {
			r.Links, err = NewLinks(r.Job, manifest)
		}
		if err != nil {
			return fmt.Errorf("%w: the links of run %s: %w", ErrCorrupt, r.ID, err)
		}
	}
	must(l.mem.Insert(tableRuns, r))
	l.run, l.pages = nil, nil
	return nil
}

func insert(mem *memdb.Txn, table string, data []byte, row any) error {
	if err := decodeStrict(data, row); err != nil {
		return err
	}
	if x, ok := row.(*Standing); ok {
		x.decodeJob()
	}
	must(mem.Insert(table, row))
	return nil
}

// decodeStrict decodes a row. It rejects fields that this version does not know: without them this server's state would differ from the
// others'.
func decodeStrict(data []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("decode a row: %w", err)
	}
	return nil
}

func (f *frameWriter) json(kind byte, row any) error {
	b, err := json.Marshal(row)
	if err != nil {
		return err
	}
	return f.section(kind, b)
}
