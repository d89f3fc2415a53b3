package shard

import (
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
