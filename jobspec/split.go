package jobspec

import (
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// split reads the split block.
func (b *block) split(s *sheaf.Split) {
	b.treePath("base_path", &s.BasePath)
	b.startText("glob", &s.Glob)
	b.text("match", &s.Match)
	b.whole("batch_size", &s.BatchSize)
	b.size("max_bytes", 1, &s.MaxBytes)
	b.whole("partitions", &s.Partitions)
	b.flag("stable", &s.Stable)
	b.text("group_by", &s.GroupBy)
	b.text("group_rest", &s.GroupRest)
	b.flag("allow_empty", &s.AllowEmpty)
	b.flag("each", &s.Each)
	b.sweep(s)
	b.rows(s)
	b.records(s)
	combined := b.combinations(b.field("combine"))
	if len(combined) > 0 {
		s.Combine = &combined[0]
	}
	if len(combined) > 1 {
		b.report(b.header, sheaf.Invalid.New("split holds more than one of cross, union, join and group").WithField(b.field("combine")).
			WithLimit("1").WithHint("put one into the other"))
	}
	b.end()
}

// split checks a split with the same code that runs it. spans has the ranges of its numbers.
func (c *checker) split(j *sheaf.Job) {
	s := j.Split
	if s.BatchSize != 0 {
		c.whole("split.batch_size", "batch_size", s.BatchSize)
	}
	if s.MaxBytes != 0 {
		c.size("split.max_bytes", "max_bytes", s.MaxBytes)
	}
	if s.Partitions != 0 {
		c.whole("split.partitions", "partitions", s.Partitions)
	}
	if s.BasePath != "" && s.BasePath != "/" {
		c.treeDir("split.base_path", "base_path", s.BasePath)
	}
	c.records(s)
	c.rows(s)
	said := map[string]bool{}
	for _, p := range c.found {
		said[p.Field] = true
	}
	for _, p := range shard.Check(j) {
		ofMount := s.BasePath == "" && strings.HasSuffix(p.Field, ".base_path") // already reported for the mount
		if !said[p.Field] && !ofMount {
			c.found = append(c.found, p)
		}
	}
}

// treeDir checks the form of a path in the tree. Nothing is mounted there, so system directories are allowed.
func (c *checker) treeDir(path, name, p string) {
	if probe := (&checker{}); p[0] != '/' || !probe.mountPath(path, name, "/x"+p, "/input") {
		c.mountPath(path, name, p, "/input")
	}
}

func (w *writer) split(s *sheaf.Split) {
	w.open("split", "")
	w.text("base_path", s.BasePath, "")
	w.startText("glob", s.Glob)
	w.text("match", s.Match, "")
	w.whole("batch_size", s.BatchSize, defaultBatch(s))
	w.size("max_bytes", s.MaxBytes, 0)
	w.whole("partitions", s.Partitions, 0)
	w.flag("stable", s.Stable, false)
	w.text("group_by", s.GroupBy, "")
	w.text("group_rest", s.GroupRest, defaultGroupRest(s))
	w.flag("allow_empty", s.AllowEmpty, false)
	w.flag("each", s.Each, false)
	w.sweep(s.Sweep)
	w.rows(s.Rows)
	w.records(s)
	if s.Combine != nil {
		w.combine(s.Combine)
	}
	w.close()
}
