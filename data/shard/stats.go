package shard

import "errors"

// Stats summarizes a split.
type Stats struct {
	Partitions int
	Atoms      int64
	Bytes      int64
	Smallest   int64    // bytes of the smallest shard
	Largest    int64    // bytes of the largest shard
	Listed     int64    // files and directories listed
	Warnings   []string // sentences; at most one of each kind, with a count and an example
}

// Add counts the next shard.
func (s *Stats) Add(v *View) {
	if s.Partitions == 0 || v.Bytes < s.Smallest {
		s.Smallest = v.Bytes
	}
	s.Largest = max(s.Largest, v.Bytes)
	s.Partitions++
	s.Atoms += int64(len(v.Atoms))
	s.Bytes += v.Bytes
}

// ErrEnough ends a listing that has reached the limit of its split.
var ErrEnough = errors.New("the split has reached its limit")
