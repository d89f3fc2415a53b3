package store

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/sheaf"
)

// Missing calls fn for each attempt of the spans whose committed output is not here: the record is missing, corrupt
// or has another digest, or the output files are gone. digests has the expected digests, one after the other. Missing
// does not read output files.
func (r *Run) Missing(spans []Span, digests []byte, fn func(k Key, reason string)) error {
	rd := r.reader()
	defer rd.close()
	page := make([]entry, 0, pageEntries)
	for _, span := range spans {
		end := min(span.First+span.Count, sheaf.MaxPartitions)
		for p := max(0, span.First); p < end; {
			var err error
			if page, err = r.entries(page[:0], p, min(end-p, pageEntries)); err != nil {
				return fmt.Errorf("read the records of run %s: %w", r.id, err)
			}
			for _, e := range page {
				if len(digests) < sha256.Size {
					return sheaf.Invalid.New("the list of outputs has fewer digests than outputs")
				}
				reason, err := r.missing(rd, e, Key{p, span.Attempt}, [sha256.Size]byte(digests))
				if err != nil {
					return err
				}
				if reason != "" {
					fn(Key{p, span.Attempt}, reason)
				}
				digests = digests[sha256.Size:]
				p++
			}
		}
	}
	return nil
}

// missing returns why an attempt's committed output is not here, or "" if it is.
func (r *Run) missing(rd *reader, e entry, k Key, digest [sha256.Size]byte) (reason string, err error) {
	same, files := false, false
	err = r.find(rd, e, k, func(d *decodedRecord) { same, files = d.rec.Digest == digest, len(d.rec.Manifest) > 0 })
	reason = MissingReason(err)
	if reason != "" {
		return reason, nil
	}
	if err != nil {
		return "", fmt.Errorf("read the record of %s: %w", sheaf.NewExecutionID(r.id, k.Partition, k.Attempt), err)
	}
	if !same {
		return "its record is of another output", nil
	}
	if files {
		if _, err := os.Stat(r.attemptDir("out", k)); errors.Is(err, fs.ErrNotExist) && r.PlacedAt(k) == "" {
			return "its output files are gone", nil
		}
	}
	return "", nil
}
