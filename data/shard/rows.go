package shard

import (
	"errors"

	"github.com/sheaf-run/agent/sheaf"
)

// EachRow passes the rows that a split has itself, or the combinations of its sweep, to yield.
func EachRow(s *sheaf.Split, yield func(row []string) error) error {
	if len(s.Sweep) > 0 {
		sweep, err := NewSweep(s.Sweep)
		if err != nil {
			return err
		}
		return sweep.Each(yield)
	}
	for row := range s.Rows.All() {
		if err := yield(row); err != nil {
			return err
		}
	}
	return nil
}

// FirstRows passes the first n rows of each to yield, or all if n is 0.
func FirstRows(n int, each func(yield func([]string) error) error, yield func(row []string) error) error {
	passed := 0
	err := each(func(row []string) error {
		if passed++; n > 0 && passed > n {
			return ErrEnough
		}
		return yield(row)
	})
	if errors.Is(err, ErrEnough) {
		return nil
	}
	return err
}
