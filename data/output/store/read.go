package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

func (r *Run) reader() *reader { return &reader{dir: r.dir, onCorruption: r.store.recordCorruption} }

// walkChain calls fn with the record of e and its predecessors, latest first, until fn returns more as false. The
// arguments of fn are valid until it returns.
func walkChain(rd *reader, e entry, partition int, fn func(pos loc, d *decodedRecord, h recordHeader) (more bool, err error)) error {
	for pos := e.pos; pos != (loc{}); {
		h, payload, err := rd.readAt(pos)
		if err != nil {
			return err
		}
		d, err := decodePayload(payload)
		if err != nil || d.rec.Partition != partition {
			return rd.corruption(int64(pos.off), fmt.Sprintf("there is no record of partition %d", partition))
		}
		d.rec.Acked = h.mark == markAcked || pos == e.pos && e.flags&flagAcked != 0
		more, err := fn(pos, &d, h)
		if err != nil || !more {
			return err
		}
		if h.prev != (loc{}) && !h.prev.before(pos) {
			return rd.corruption(int64(pos.off), "a record points forward")
		}
		pos = h.prev
	}
	return nil
}

// entry reads a partition's index entry.
func (r *Run) entry(partition int) (e entry, err error) {
	if err := r.lock(false); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return entry{}, err
	}
	defer r.mu.Unlock()
	err = r.withRepair(func() (err error) {
		e, err = r.ix.get(partition)
		return err
	})
	return e, err
}

// find calls fn with the record of an attempt; attempt 0 is the highest one. If it finds corruption, it rebuilds the index once,
// since the index itself may be wrong.
func (r *Run) find(rd *reader, e entry, k Key, fn func(d *decodedRecord)) error {
	err := r.findFrom(rd, e, k, fn)
	if err == nil || !r.noteCorruption(err) || !r.rebuildOnce() {
		return err
	}
	if e, err = r.entry(k.Partition); err != nil {
		return err
	}
	if err = r.findFrom(rd, e, k, fn); err != nil {
		r.noteCorruption(err)
	}
	return err
}

// rebuildOnce rebuilds the index, unless that was already done since the run was opened.
func (r *Run) rebuildOnce() bool {
	if r.lock(false) != nil {
		return false
	}
	defer r.mu.Unlock()
	if r.rebuilt {
		return false
	}
	if err := r.rebuild(); err != nil {
		r.store.log.Error("cannot rebuild the index", "run", r.id, "error", err)
		return false
	}
	return true
}

func (r *Run) findFrom(rd *reader, e entry, k Key, fn func(d *decodedRecord)) error {
	want := k.Attempt
	if want == 0 && !e.empty() {
		want = e.attempt
		if e.flags&flagNotHighest != 0 {
			err := walkChain(rd, e, k.Partition, func(_ loc, d *decodedRecord, _ recordHeader) (bool, error) {
				want = max(want, d.rec.Attempt)
				return true, nil
			})
			if err != nil {
				return err
			}
		}
	}
	hit := false
	err := walkChain(rd, e, k.Partition, func(_ loc, d *decodedRecord, _ recordHeader) (bool, error) {
		if d.rec.Attempt != want {
			return true, nil
		}
		hit = true
		fn(d)
		return false, nil
	})
	if err == nil && !hit {
		return r.notFound(k)
	}
	return err
}

// observe records err if it is corruption, and returns it.
func (r *Run) observe(err error) error {
	r.noteCorruption(err)
	return err
}

// Record reads the durable record of an attempt; attempt 0 is the latest one.
func (r *Run) Record(partition int, attempt uint32) (Record, error) {
	k := Key{partition, attempt}
	e, err := r.entry(partition)
	if err != nil {
		return Record{}, fmt.Errorf("read record: %w", err)
	}
	rd := r.reader()
	defer rd.close()
	rec := Record{}
	err = r.find(rd, e, k, func(d *decodedRecord) { rec = d.rec.clone() })
	return rec, err
}

// clone returns a copy that does not share memory with the read buffer.
func (r Record) clone() Record {
	r.Manifest = bytes.Clone(r.Manifest)
	return r
}

// Records reads durable records in the order of spans and, within one, of partitions. For a missing or corrupt record
// it yields an error, with a Record that has only Partition and Attempt. The caller may continue after it.
func (r *Run) Records(spans []Span) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		rd := r.reader()
		defer rd.close()
		for _, span := range spans {
			if !r.yieldSpan(rd, span, yield) {
				return
			}
		}
	}
}

func (r *Run) yieldSpan(rd *reader, span Span, yield func(Record, error) bool) bool {
	page := make([]entry, 0, pageEntries)
	for p := max(0, span.First); p < min(span.First+span.Count, sheaf.MaxPartitions); {
		n := min(span.First+span.Count-p, pageEntries)
		var err error
		if page, err = r.entries(page[:0], p, n); err != nil {
			yield(Record{Partition: p, Attempt: span.Attempt}, fmt.Errorf("read records: %w", err))
			return false
		}
		for _, e := range page {
			rec := Record{Partition: p, Attempt: span.Attempt}
			err := r.find(rd, e, Key{p, span.Attempt}, func(d *decodedRecord) { rec = d.rec.clone() })
			if !yield(rec, err) {
				return false
			}
			p++
		}
	}
	return true
}

// entries appends the entries of n partitions, starting at first.
func (r *Run) entries(list []entry, first, n int) ([]entry, error) {
	if err := r.lock(false); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return append(list, make([]entry, n)...), nil
		}
		return list, err
	}
	defer r.mu.Unlock()
	err := r.withRepair(func() error {
		list = list[:0]
		return r.updateEntries(n, func(i int) int { return first + i }, func(_ int, e entry) (entry, bool, error) {
			list = append(list, e)
			return e, false, nil
		})
	})
	return list, err
}

// indexEnd returns the number of partitions for which the index has space; 0 if the run has no files.
func (r *Run) indexEnd() (int, error) {
	if err := r.lock(false); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return 0, err
	}
	defer r.mu.Unlock()
	return r.ix.end()
}

// unacked calls fn for the records that are not acked.
func (r *Run) unacked(fn func(Record) error) error {
	end, err := r.indexEnd()
	if err != nil {
		return err
	}
	rd := r.reader()
	defer rd.close()
	page := make([]entry, 0, pageEntries)
	for p := 0; p < end; p += pageEntries {
		if page, err = r.entries(page[:0], p, min(pageEntries, end-p)); err != nil {
			return err
		}
		for i, e := range page {
			if e.empty() || e.flags&flagAcked != 0 && e.flags&flagOlderUnacked == 0 {
				continue
			}
			if err := r.unackedInPartition(rd, e, p+i, fn); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Run) unackedInPartition(rd *reader, e entry, partition int, fn func(Record) error) error {
	var found []Record
	err := walkChain(rd, e, partition, func(_ loc, d *decodedRecord, _ recordHeader) (bool, error) {
		if !d.rec.Acked {
			found = append(found, d.rec.clone())
		}
		return e.flags&flagOlderUnacked != 0, nil
	})
	if err != nil && !r.noteCorruption(err) {
		return err
	}
	for i := len(found) - 1; i >= 0; i-- {
		if err := fn(found[i]); err != nil {
			return err
		}
	}
	return nil
}
