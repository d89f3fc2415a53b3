package store

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
)

// indexBatch is the number of records per index update during recovery.
const indexBatch = 8192

// open opens the run's files, replays the records after the watermark, and truncates a torn tail. The caller holds r.mu.
func (r *Run) open() error {
	m, err := readWatermark(r.dir)
	if err != nil {
		if !r.noteCorruption(err) {
			return err
		}
		m = watermark{}
	}
	segs, err := segments(r.dir)
	if err != nil {
		return err
	}
	name := filepath.Join(r.dir, "index")
	ix, fresh, err := openIndex(name, m.indexLen > 0)
	if err != nil {
		if !r.noteCorruption(err) {
			return err
		}
		if err := os.Remove(name); err != nil {
			return err
		}
		if ix, fresh, err = openIndex(name, false); err != nil {
			return err
		}
	}
	if segs, err = r.dropUnsynced(segs, m.pos, ix); err != nil {
		ix.f.Close()
		return err
	}
	r.ix = ix
	if st, err := ix.f.Stat(); err == nil && !fresh && st.Size() < m.indexLen {
		r.store.recordCorruption(&Corruption{File: name, Offset: st.Size(), Reason: "the index is truncated"})
		fresh = true
	}
	r.batchNo, r.rebuilt = m.batch, false
	from := m.pos
	if fresh {
		from = loc{}
		if err := r.deleteWatermark(); err != nil {
			ix.f.Close()
			r.ix = nil
			return err
		}
	}
	if err := r.withRepair(func() error { return r.replay(segs, from, m.pos) }); err != nil {
		ix.f.Close()
		r.ix = nil
		return err
	}
	return nil
}

// dropUnsynced deletes the last segment if its header never reached the disk, and returns the others. The header is synced with the first
// batch, so no record of such a segment was durable. A power failure may leave it with any size. Records are indexed only once they are
// durable, so a segment that the index refers to has lost its header later. It stays, and is reported as corrupt.
func (r *Run) dropUnsynced(segs []uint32, verified loc, ix *index) ([]uint32, error) {
	if len(segs) == 0 || segs[len(segs)-1] <= verified.seg {
		return segs, nil
	}
	name := segmentName(r.dir, segs[len(segs)-1])
	if blank, err := hasBlankHeader(name); err != nil || !blank {
		return segs, err
	}
	if indexed, err := ix.refersTo(segs[len(segs)-1]); err != nil || indexed {
		return segs, err
	}
	return segs[:len(segs)-1], os.Remove(name)
}

// noteCorruption reports whether err is corruption, which a rebuild may repair, and records it.
func (r *Run) noteCorruption(err error) bool {
	var corruption *Corruption
	if !errors.As(err, &corruption) {
		return false
	}
	r.store.recordCorruption(corruption)
	return true
}

// withRepair runs fn. If fn finds corruption, withRepair rebuilds the index and runs fn once more. The caller holds r.mu.
func (r *Run) withRepair(fn func() error) error {
	err := fn()
	if err == nil || !r.noteCorruption(err) {
		return err
	}
	if err := r.rebuild(); err != nil {
		return err
	}
	return fn()
}

// rebuild rebuilds the index from the segments. The caller holds r.mu.
func (r *Run) rebuild() error {
	r.rebuilt = true
	if err := r.deleteWatermark(); err != nil {
		return err
	}
	if err := r.ix.f.Truncate(entryLen); err != nil {
		return err
	}
	r.ix.reserved = nil
	segs, err := segments(r.dir)
	if err != nil {
		return err
	}
	return r.replay(segs, loc{}, loc{})
}

// deleteWatermark deletes the watermark, which must be gone before the index is rebuilt.
func (r *Run) deleteWatermark() error {
	err := os.Remove(filepath.Join(r.dir, "mark"))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = r.store.disk.SyncDir(r.dir)
	}
	return err
}

// replay indexes the records after a position. It opens the last segment for appending, unless a segment is already open; of that
// one it reads only the durable part. All data before the watermark (verified) must exist. The caller holds r.mu.
func (r *Run) replay(segs []uint32, from, verified loc) error {
	r.nextSeg = max(1, verified.seg+1)
	if len(segs) > 0 {
		r.nextSeg = max(r.nextSeg, segs[len(segs)-1]+1)
	}
	if verified.seg > 0 && !slices.Contains(segs, verified.seg) {
		r.store.recordCorruption(&Corruption{File: segmentName(r.dir, verified.seg), Reason: "the segment is gone"})
	}
	s := segmentScanner{run: r, batchEnded: true}
	if from != (loc{}) {
		s.batch = r.batchNo
	}
	var list []indexUpdate
	put := func() error {
		slices.SortStableFunc(list, func(a, b indexUpdate) int { return cmp.Compare(a.partition, b.partition) })
		err := r.index(list)
		list = list[:0]
		return err
	}
	for i, n := range segs {
		if n < from.seg {
			continue
		}
		start := int64(segmentHeaderLen)
		if n == from.seg && from.off > 0 {
			start = int64(from.off)
		}
		s.last, s.offset, s.verified = i == len(segs)-1, start, 0
		if n == verified.seg {
			s.verified = int64(verified.off)
		}
		err := s.segment(n, func(p indexUpdate) error {
			list = append(list, p)
			r.unsaved++
			if len(list) >= indexBatch {
				return put()
			}
			return nil
		})
		if err == nil {
			err = put()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// segmentScanner reads a segment from start to end.
type segmentScanner struct {
	run        *Run
	last       bool  // this is the last segment
	offset     int64 // offset of the next record
	verified   int64 // offset of the watermark, before which all data was valid
	batch      uint32
	batchEnded bool // the last record read was the last of its batch
}

func (s *segmentScanner) segment(n uint32, fn func(indexUpdate) error) error {
	r := s.run
	seg, err := openSegment(r.dir, n, true)
	if err != nil {
		var corruption *Corruption
		if !errors.As(err, &corruption) {
			return err
		}
		if st, err := os.Stat(corruption.File); !s.last || s.verified > 0 || err != nil || st.Size() > segmentHeaderLen {
			r.store.recordCorruption(corruption)
		}
		return nil
	}
	current := r.seg != nil && r.seg.n == n
	if current {
		seg.size = r.seg.size
	}
	keep := false
	defer func() {
		if !keep {
			seg.f.Close()
		}
	}()
	if seg.size < s.verified {
		r.store.recordCorruption(&Corruption{File: seg.f.Name(), Offset: seg.size, Reason: "the segment is truncated"})
		return nil
	}
	rd := reader{dir: r.dir, seg: seg, onCorruption: r.store.recordCorruption}
	clean, read := true, false
	for s.offset < seg.size {
		h, payload, err := rd.read(s.offset)
		var d decodedRecord
		if err == nil {
			if d, err = decodePayload(payload); err != nil {
				err = rd.corruption(s.offset, err.Error())
			}
		}
		if err != nil {
			next, err := s.skip(&rd, err)
			if err != nil {
				return err
			}
			clean = next > 0
			if !clean {
				break
			}
			s.offset = next
			continue
		}
		s.batch, s.batchEnded, read = h.batch, h.last, true
		r.batchNo = max(r.batchNo, h.batch)
		p := indexUpdate{partition: d.rec.Partition, attempt: d.rec.Attempt, pos: loc{n, uint32(s.offset)}, acked: h.mark == markAcked,
			complete: d.stdout.dropped+d.stderr.dropped == 0}
		if err := fn(p); err != nil {
			return err
		}
		s.offset += headerLen + int64(h.length)
	}
	if current {
		return nil
	}
	if !clean {
		r.store.log.Warn("truncating an incomplete write at the end of a segment", "file", seg.f.Name(), "offset", s.offset,
			"bytes", seg.size-s.offset)
		if err := seg.f.Truncate(s.offset); err != nil {
			return err
		}
	}
	// The records found are reported as durable, but may only be in the page cache, unless all of it was synced.
	if read && !r.store.inheritedSynced.Load() || !clean {
		if err := r.store.fsync(seg.f); err != nil {
			return syncError{err}
		}
	}
	if s.last && clean && seg.size < segmentSize && r.seg == nil {
		r.seg, keep = seg, true
	}
	return nil
}

// skip finds the next valid record after an invalid one. It returns 0 if there is none, and the tail is then
// truncated. A batch is written only after the previous one was synced, so invalid data before a later batch is
// corruption, not a torn write.
func (s *segmentScanner) skip(rd *reader, cause error) (int64, error) {
	var corruption *Corruption
	if !errors.As(cause, &corruption) {
		return 0, cause
	}
	badBatch := s.batch
	if s.batchEnded {
		badBatch++
	}
	end := rd.seg.size
	for pos := s.offset + 1; pos+headerLen <= end; pos++ {
		b, err := rd.bytes(pos, headerLen)
		if err != nil || len(b) < headerLen {
			return 0, err
		}
		h := readHeader(b)
		if h.mark != markAcked && h.mark != markUnacked || int64(h.length) > end-pos-headerLen || h.prev.seg > rd.seg.n {
			continue
		}
		h, payload, err := rd.read(pos)
		if err != nil {
			continue
		}
		if _, err := decodePayload(payload); err != nil {
			continue
		}
		if h.batch > badBatch || !s.last {
			s.run.store.recordCorruption(corruption)
		} else {
			s.run.store.log.Warn("skipping an incomplete write", "file", corruption.File, "offset", corruption.Offset)
		}
		return pos, nil
	}
	if !s.last || s.offset < s.verified {
		s.run.store.recordCorruption(corruption)
	}
	if !s.last {
		return end, nil
	}
	return 0, nil
}
