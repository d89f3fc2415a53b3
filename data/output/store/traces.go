package store

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// Trace returns the trace of an attempt whose record has just been read, or nil if it has none.
func (r *Run) Trace(k Key) ([]byte, error) {
	trace, err := r.traces.read(k)
	if err != nil {
		return nil, fmt.Errorf("read the traces of run %s: %w", r.id, err)
	}
	return trace, nil
}

// VisitTraces calls visit with the trace of each attempt that has succeeded, which is empty if it has none. Corrupt records are left out:
// that is reported when their outputs are read. skips may be nil.
func (r *Run) VisitTraces(skips func(Key) bool, visit func(trace []byte) error) error {
	end, err := r.indexEnd()
	rd := r.reader()
	defer rd.close()
	page := make([]entry, 0, pageEntries)
	for first := 0; first < end && err == nil; first += pageEntries {
		page, err = r.entries(page[:0], first, min(pageEntries, end-first))
		for i := 0; i < len(page) && err == nil; i++ {
			if page[i].empty() {
				continue
			}
			err = walkChain(rd, page[i], first+i, func(_ loc, d *decodedRecord, _ recordHeader) (bool, error) {
				if d.rec.Outcome != sheaf.OutcomeSucceeded || skips != nil && skips(Key{d.rec.Partition, d.rec.Attempt}) {
					return true, nil
				}
				trace, err := r.traces.read(Key{d.rec.Partition, d.rec.Attempt})
				if err != nil {
					return false, err
				}
				return true, visit(trace)
			})
			if err != nil && r.noteCorruption(err) {
				err = nil
			}
		}
	}
	if err != nil {
		return fmt.Errorf("read the traces of run %s: %w", r.id, err)
	}
	return nil
}
