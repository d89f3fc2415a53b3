package store

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Attempts reads the records of all attempts at a partition that ended here, the latest first.
func (r *Run) Attempts(partition int) ([]Record, error) {
	e, err := r.entry(partition)
	if err != nil {
		return nil, fmt.Errorf("read attempts: %w", err)
	}
	rd := r.reader()
	defer rd.close()
	var list []Record
	err = walkChain(rd, e, partition, func(_ loc, d *decodedRecord, _ recordHeader) (bool, error) {
		list = append(list, d.rec.clone())
		return true, nil
	})
	return list, err
}

// StderrTail reads the last n bytes that an attempt wrote to stderr.
func (r *Run) StderrTail(ctx context.Context, rec Record, n int64) ([]byte, error) {
	if rec.Stderr.Size == 0 {
		return nil, nil
	}
	l, err := r.OpenLog(ctx, rec.Partition, rec.Attempt, true, false)
	if err != nil {
		return nil, err
	}
	defer func() { _ = l.Close() }()
	l.SeekTo(max(0, rec.Stderr.Size-n))
	var end []byte
	for {
		p, err := l.Next()
		if errors.Is(err, io.EOF) {
			return end, nil
		}
		if err != nil {
			return end, err
		}
		end = append(end, p.Data...)
	}
}
