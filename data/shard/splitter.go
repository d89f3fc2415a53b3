package shard

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// Splitter divides a listing into shards. Typical use:
//
//	s := shard.NewSplitter(rule, sink)
//	err := tree.Walk(ctx, rule.Descend, s.Add)
//	stats, err := s.Finish()
type Splitter struct {
	rule       *Rule
	collectors []*collector // one, or one for each over of a combination
	out        finisher
	last       string // path of the last entry
	err        error  // the error that ended the split; every later call returns it
	totals     Stats
}

// finisher is the last step, which turns atoms into shards.
type finisher interface {
	// finish emits all buffered atoms and returns how many were dropped.
	finish() (numDropped int64, err error)
}

// NewSplitter returns a splitter that passes shards to sink, in order. An error of sink ends the split and is
// returned by Add or Finish.
func NewSplitter(r *Rule, sink func(*View) error) *Splitter {
	s := &Splitter{rule: r}
	cut := &cutter{rule: r, sink: sink, stats: &s.totals, maxPartitions: sheaf.MaxPartitions}
	if r.combination != nil {
		t := newCombiner(r.combination, cut)
		s.out, s.collectors = t, t.collectors
		return s
	}
	o := newOrderer(r, cut)
	s.out, s.collectors = o, []*collector{newCollector(r, o)}
	return s
}

// Add adds the next entries of the tree, in bytewise order of their absolute paths. It does not keep the slice, but
// may keep its strings.
func (s *Splitter) Add(entries []sheaf.Entry) error {
	if s.err == nil && s.last == "" && len(entries) > 0 {
		for _, c := range s.collectors {
			c.matchRoot()
		}
	}
	for i := range entries {
		if s.err != nil {
			return s.err
		}
		s.add(&entries[i])
	}
	return s.err
}

func (s *Splitter) add(e *sheaf.Entry) {
	if e.Path <= s.last || e.Path[0] != '/' {
		s.err = fmt.Errorf("the listing is out of order: %q after %q", e.Path, s.last)
		return
	}
	s.last = e.Path
	s.totals.Listed++
	for _, c := range s.collectors {
		if c.coversInput(e) {
			if s.err = c.add(e); s.err != nil {
				return
			}
		}
	}
}

// Finish emits the remaining shards and returns the totals. If nothing matched, the error is Invalid and
// describes the listing, unless the rule allows an empty split.
func (s *Splitter) Finish() (Stats, error) {
	for _, c := range s.collectors {
		if s.err == nil {
			s.err = c.finish()
		}
	}
	if s.err != nil {
		return Stats{}, s.err
	}
	numDropped, err := s.out.finish()
	if err != nil {
		s.err = err
		return Stats{}, err
	}
	if s.totals.Partitions == 0 && !s.rule.allowEmpty {
		s.err = s.emptyError(numDropped)
		return Stats{}, s.err
	}
	for _, c := range s.collectors {
		s.totals.Warnings = append(s.totals.Warnings, c.diag.warnings(numDropped)...)
	}
	if combined, ok := s.out.(*combiner); ok {
		s.totals.Warnings = append(s.totals.Warnings, combined.warnings()...)
	}
	return s.totals, nil
}

// emptyError returns the error for a split without partitions.
func (s *Splitter) emptyError(numDropped int64) error {
	for _, c := range s.collectors {
		if c.matched == 0 || s.rule.combination == nil {
			return c.diag.emptyError(numDropped)
		}
	}
	return s.out.(*combiner).emptyError()
}
