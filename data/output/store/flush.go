package store

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"
)

// flush writes the batches of runs to their segments, syncs them together, and adds the durable records to the
// indexes. The caller holds the runs' flushing locks. Unless the error comes from a sync, unwritten batches stay
// pending.
func (s *Store) flush(runs []*Run) error {
	writeErr := forEachRun(runs, (*Run).write)
	var written []*Run
	syncs := 0
	for _, r := range runs {
		if r.written {
			written = append(written, r)
			syncs += r.syncCount()
		}
	}
	err := s.syncer.sync(s.lock, syncs, func() error { return forEachRun(written, (*Run).sync) })
	if err != nil {
		return wrapIOError("sync results", s.dir, err)
	}
	for _, r := range written {
		r.newDir = false
	}
	return cmp.Or(writeErr, forEachRun(written, (*Run).finishBatch))
}

// forEachRun calls step for each run, a few concurrently, and returns one of the errors.
func forEachRun(runs []*Run, step func(*Run) error) error {
	if len(runs) == 1 {
		return step(runs[0])
	}
	var g errgroup.Group
	g.SetLimit(syncRuns)
	for _, r := range runs {
		g.Go(func() error { return step(r) })
	}
	return g.Wait()
}

// write writes the batch to the segment.
func (r *Run) write() error {
	r.written = false
	if len(r.batch) == 0 && len(r.unindexed) == 0 {
		return nil
	}
	step := "write results of run " + string(r.id)
	if err := r.lock(true); err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return nil // the run was deleted in the meantime
		}
		return wrapIOError(step, r.dir, err)
	}
	err := r.prepare()
	if err == nil {
		var created bool
		created, err = r.traces.write(r.batch, r.batchBuf)
		r.newDir = r.newDir || created
	}
	r.mu.Unlock()
	if err != nil {
		return wrapIOError(step, r.dir, err)
	}
	if err := r.appendBatch(); err != nil {
		return wrapIOError(step, r.dir, err)
	}
	r.written = true
	return nil
}

// finishBatch adds the batch, which is now durable, to the index.
func (r *Run) finishBatch() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seg.size += int64(len(r.out))
	r.unsaved += len(r.updates)
	r.unindexed = append(r.unindexed, r.updates...)
	for _, p := range r.batch {
		if p.logs != nil {
			delete(r.live, p.key)
			p.logs.release()
		}
	}
	clear(r.batch)
	r.batch, r.batchBuf, r.out, r.updates = r.batch[:0], r.batchBuf[:0], r.out[:0], r.updates[:0]
	if cap(r.batchBuf) > maxRetainedBuffer {
		r.batchBuf = nil
	}
	if cap(r.out) > maxRetainedBuffer {
		r.out = nil
	}
	if err := r.indexPending(); err != nil {
		return wrapIOError("write results of run "+string(r.id), r.dir, err)
	}
	return nil
}

// prepare prepares a write: the segment, space in the index, and the position of each record's predecessor. The
// caller holds r.mu.
func (r *Run) prepare() error {
	if err := r.indexPending(); err != nil {
		return err
	}
	if r.seg != nil && r.seg.size >= segmentSize {
		if err := r.roll(); err != nil {
			return err
		}
	}
	if r.seg == nil {
		seg, err := createSegment(r.dir, r.nextSeg)
		if err != nil {
			return err
		}
		r.seg, r.newDir = seg, true
		r.nextSeg++
	}
	slices.SortStableFunc(r.batch, func(a, b pendingRecord) int { return a.key.Partition - b.key.Partition })
	rd := r.reader()
	defer rd.close()
	return r.withRepair(func() error {
		return r.updateEntries(len(r.batch), func(i int) int {
			return r.batch[i].key.Partition
		}, func(i int, e entry) (entry, bool, error) {
			p := &r.batch[i]
			if err := r.ix.reserve(p.key.Partition); err != nil {
				return e, false, err
			}
			p.prev, p.skip = e.pos, false
			switch {
			case e.empty(), p.replaces:
			case e.attempt == p.key.Attempt:
				p.skip = true
			case e.attempt > p.key.Attempt || e.flags&flagNotHighest != 0:
				err := walkChain(rd, e, p.key.Partition, func(_ loc, d *decodedRecord, _ recordHeader) (bool, error) {
					p.skip = d.rec.Attempt == p.key.Attempt
					return !p.skip, nil
				})
				if r.noteCorruption(err) {
					err = nil
				}
				return e, false, err
			}
			return e, false, nil
		})
	})
}

// roll closes the segment. Its content is durable, and the watermark avoids reading it again.
func (r *Run) roll() error {
	if err := r.saveWatermark(); err != nil {
		return err
	}
	r.seg.f.Close()
	r.seg = nil
	return nil
}

// saveWatermark syncs the index and writes the watermark. The caller holds r.mu.
func (r *Run) saveWatermark() error {
	if err := r.store.disk.Do(r.ix.f.Sync); err != nil {
		return syncError{err}
	}
	st, err := r.ix.f.Stat()
	if err != nil {
		return err
	}
	m := watermark{pos: loc{r.nextSeg - 1, 0}, batch: r.batchNo, indexLen: st.Size()}
	if r.seg != nil {
		m.pos = loc{r.seg.n, uint32(r.seg.size)}
	}
	if err := m.write(r.store, r.dir); err != nil {
		return err
	}
	r.unsaved = 0
	return nil
}

// appendBatch writes the batch to the end of the segment.
func (r *Run) appendBatch() error {
	r.batchNo++
	r.updates, r.out = r.updates[:0], r.out[:0]
	last := -1
	for i := range r.batch {
		if i > 0 && r.batch[i].key.Partition == r.batch[i-1].key.Partition {
			r.linkPrevious(i, r.updates)
		}
		if !r.batch[i].skip {
			last = i
			pos := loc{r.seg.n, uint32(r.seg.size) + uint32(len(r.out))}
			p := r.batch[i]
			r.out = append(r.out, r.batchBuf[p.off:p.off+p.len]...)
			r.updates = append(r.updates, indexUpdate{partition: p.key.Partition, attempt: p.key.Attempt, pos: pos, complete: p.complete})
		}
	}
	if last < 0 {
		return nil
	}
	pos := 0
	for i, p := range r.batch {
		if !p.skip {
			sealHeader(r.out[pos:pos+p.len], r.seg.salt, r.batchNo, i == last, p.prev)
			pos += p.len
		}
	}
	if _, err := r.seg.f.WriteAt(r.out, r.seg.size); err != nil {
		r.out = r.out[:0]
		if err2 := r.seg.f.Truncate(r.seg.size); err2 != nil {
			return fmt.Errorf("%w, and cannot truncate the incomplete write: %w", err, err2)
		}
		return err
	}
	return nil
}

// syncCount returns how many files and directories sync will sync.
func (r *Run) syncCount() int {
	switch {
	case len(r.out) == 0:
		return 0
	case r.newDir:
		return 3
	}
	return 1
}

// sync syncs the segment and, if it is new, the directories with its name. It does so concurrently, so that they
// share a commit of the file system's journal.
func (r *Run) sync() error {
	if r.syncCount() == 0 {
		return nil
	}
	var g errgroup.Group
	if r.newDir {
		for _, d := range []string{r.dir, r.store.path("runs")} {
			g.Go(func() error { return r.store.disk.SyncDir(d) })
		}
	}
	fsync := func(f *os.File) error {
		return r.store.disk.Do(func() error { return r.store.fsync(f) })
	}
	err := errors.Join(r.traces.sync(fsync), fsync(r.seg.f))
	if err = errors.Join(err, g.Wait()); err != nil {
		return syncError{err}
	}
	return nil
}

// linkPrevious links item i of the batch to the previous record of the same partition in the batch.
func (r *Run) linkPrevious(i int, list []indexUpdate) {
	p := &r.batch[i]
	for j := i - 1; j >= 0 && r.batch[j].key.Partition == p.key.Partition; j-- {
		p.skip = p.skip || r.batch[j].key.Attempt == p.key.Attempt
	}
	if n := len(list); n > 0 && list[n-1].partition == p.key.Partition {
		p.prev = list[n-1].pos
	}
}

// indexPending adds durable records to the index. The caller holds r.mu.
func (r *Run) indexPending() error {
	if len(r.unindexed) == 0 {
		return nil
	}
	if err := r.withRepair(func() error { return r.index(r.unindexed) }); err != nil {
		return err
	}
	r.unindexed = r.unindexed[:0]
	return nil
}

// index adds records to the index and skips those that it already has. They must be ordered by partition and, within
// one, in the order they were appended. The caller holds r.mu.
func (r *Run) index(list []indexUpdate) error {
	return r.updateEntries(len(list), func(i int) int { return list[i].partition }, func(i int, old entry) (entry, bool, error) {
		p := list[i]
		if !old.empty() && !old.pos.before(p.pos) {
			return old, false, nil
		}
		e := entry{pos: p.pos, attempt: p.attempt}
		if p.acked {
			e.flags |= flagAcked
		}
		if p.complete && (old.empty() || old.flags&flagComplete != 0) {
			e.flags |= flagComplete
		}
		if old.empty() {
			return e, true, nil
		}
		if old.attempt > p.attempt || old.flags&flagNotHighest != 0 {
			e.flags |= flagNotHighest
		}
		if old.flags&flagAcked == 0 || old.flags&flagOlderUnacked != 0 {
			e.flags |= flagOlderUnacked
		}
		// The entry loses its ack flag, so the record itself must be marked.
		if old.flags&flagAcked != 0 {
			if err := r.writeAck(old.pos); err != nil {
				return old, false, err
			}
		}
		return e, true, nil
	})
}

// updateEntries iterates over n items, ordered by partition, one page of the index at a time. It writes back the entries that
// fn changed. The caller holds r.mu.
func (r *Run) updateEntries(n int, partition func(int) int, fn func(i int, e entry) (entry, bool, error)) error {
	for i := 0; i < n; {
		err := r.ix.page(partition(i)/pageEntries*pageEntries, func(slots []byte, first int) (dirty bool, err error) {
			for ; i < n && partition(i) < first+pageEntries; i++ {
				p := partition(i)
				slot := slots[(p-first)*entryLen:][:entryLen]
				e, ok := getEntry(slot, p)
				if !ok {
					return dirty, r.ix.corruption(p)
				}
				e, change, err := fn(i, e)
				if err != nil {
					return dirty, err
				}
				if change {
					e.put(slot, p)
					dirty = true
				}
			}
			return dirty, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
