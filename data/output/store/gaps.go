package store

import (
	"fmt"

	"iter"
)

// Gaps yields the records of logs with missing bytes, in order of partitions. If it cannot check all records, the
// last item is an error. For complete logs it reads only the index.
func (r *Run) Gaps() iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if err := r.gaps(func(rec Record) bool { return yield(rec, nil) }); err != nil {
			yield(Record{}, fmt.Errorf("find gaps in logs of run %s: %w", r.id, err))
		}
	}
}

func (r *Run) gaps(yield func(Record) bool) error {
	end, err := r.indexEnd()
	if err != nil {
		return err
	}
	rd := r.reader()
	defer rd.close()
	page := make([]entry, 0, pageEntries)
	for first := 0; first < end; first += pageEntries {
		if page, err = r.entries(page[:0], first, min(pageEntries, end-first)); err != nil {
			return err
		}
		var complete []indexUpdate // written by a version that did not set flagComplete
		for i, e := range page {
			if e.empty() || e.flags&flagComplete != 0 {
				continue
			}
			found, more := false, true
			err := walkChain(rd, e, first+i, func(_ loc, d *decodedRecord, _ recordHeader) (bool, error) {
				if d.rec.Stdout.Dropped+d.rec.Stderr.Dropped > 0 {
					found, more = true, yield(d.rec.clone())
				}
				return more, nil
			})
			switch {
			case err != nil && !r.noteCorruption(err): // corruption is reported when the record is read
				return err
			case !more:
				return nil
			case err == nil && !found:
				complete = append(complete, indexUpdate{partition: first + i, pos: e.pos})
			}
		}
		r.markComplete(complete)
	}
	return nil
}

// markComplete sets flagComplete in the index, so that the next call need not read these records.
func (r *Run) markComplete(list []indexUpdate) {
	if len(list) == 0 || r.lock(false) != nil {
		return
	}
	defer r.mu.Unlock()
	err := r.updateEntries(len(list), func(i int) int { return list[i].partition }, func(i int, e entry) (entry, bool, error) {
		same := e.pos == list[i].pos
		if same {
			e.flags |= flagComplete
		}
		return e, same, nil
	})
	if err != nil {
		r.store.log.Warn("index not written", "run", r.id, "error", err)
	}
}
