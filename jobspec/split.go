package jobspec

import (
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// split reads the split block.
func (b *block) split(s *sheaf.Split) {
	b.pathArg("base_path", &s.BasePath)
	b.startTemplateArg("glob", &s.Glob)
	b.stringArg("match", &s.Match)
	b.intArg("batch_size", &s.BatchSize)
	b.sizeArg("max_bytes", 1, &s.MaxBytes)
	b.intArg("partitions", &s.Partitions)
	b.boolArg("stable", &s.Stable)
	b.groupBy(s)
	b.stringArg("group_rest", &s.GroupRest)
	b.boolArg("allow_empty", &s.AllowEmpty)
	b.boolArg("skip_hidden", &s.SkipHidden)
	b.boolArg("each", &s.Each)
	b.sweep(s)
	b.rows(s)
	b.comments(s)
	b.from(s)
	b.records(s)
	b.singleBlock("listed", 0, func(in *block) { s.Listed = in.listed() })
	combined := b.combinations(b.field("combine"))
	if len(combined) > 0 {
		s.Combine = &combined[0]
	}
	if len(combined) > 1 {
		b.report(b.header, sheaf.Invalid.New("split has more than one of cross, union, join and group").WithField(b.field("combine")).
			WithLimit("1").WithHint("put one into the other"))
	}
	b.reportUnknown()
}

// groupBy reads a regular expression, a column, or a list of columns.
func (b *block) groupBy(s *sheaf.Split) {
	if names := b.stringOrList("group_by"); len(names) > 0 {
		s.GroupBy = names[0]
		s.GroupAlso = append(s.GroupAlso, names[1:]...)
	} else if names != nil {
		b.reportArg("group_by", "group_by names no column", "", `write group_by = "COLUMN", or leave it out`)
	}
}

// stringOrList reads an argument that is one string or a list. It returns nil if the argument is not set.
func (b *block) stringOrList(name string) (list []string) {
	switch v, ok := b.stringValue(name); {
	case !ok:
	case v.CanIterateElements():
		if b.stringListArg(name, &list); v.LengthInt() == 0 {
			return []string{}
		}
	default:
		list = make([]string, 1)
		b.stringArg(name, &list[0])
	}
	return list
}

// listed reads the listed block.
func (b *block) listed() *sheaf.Listed {
	l := &sheaf.Listed{}
	b.stringListArg("paths", &l.Paths)
	b.stringArg("size", &l.Size)
	b.stringArg("identity", &l.Identity)
	b.reportUnknown()
	return l
}

// split checks a split with the same code that runs it. intRanges has the ranges of its numbers.
func (c *checker) split(j *sheaf.Job) {
	s := j.Split
	if s.BatchSize != 0 {
		c.intValue("split.batch_size", "batch_size", s.BatchSize)
	}
	if s.MaxBytes != 0 {
		c.size("split.max_bytes", "max_bytes", s.MaxBytes)
	}
	if s.Partitions != 0 {
		c.intValue("split.partitions", "partitions", s.Partitions)
	}
	if s.BasePath != "" && s.BasePath != "/" {
		c.basePath("split.base_path", "base_path", s.BasePath)
	}
	c.records(s)
	c.stdin(j)
	c.rows(s)
	c.sheet(j)
	c.from(j)
	if s.Limit != 0 {
		c.intValue("split.limit", "limit", s.Limit)
	}
	reported := map[string]bool{}
	for _, p := range c.errs {
		reported[p.Field] = true
	}
	for _, p := range shard.Check(j) {
		fromMount := s.BasePath == "" && strings.HasSuffix(p.Field, ".base_path") // already reported for the mount
		if !reported[p.Field] && !fromMount {
			c.errs = append(c.errs, p)
		}
	}
}

// basePath checks the form of a path in the tree. Nothing is mounted there, so system directories are allowed.
func (c *checker) basePath(path, name, p string) {
	if probe := (&checker{}); p[0] != '/' || !probe.mountPath(path, name, "/x"+p, "/input") {
		c.mountPath(path, name, p, "/input")
	}
}

func (w *writer) split(s *sheaf.Split) {
	w.open("split", "")
	w.stringArg("base_path", s.BasePath, "")
	w.startTemplateArg("glob", s.Glob)
	w.stringArg("match", s.Match, "")
	w.intArg("batch_size", s.BatchSize, defaultBatch(s))
	w.sizeArg("max_bytes", s.MaxBytes, 0)
	w.intArg("partitions", s.Partitions, 0)
	w.boolArg("stable", s.Stable, false)
	if len(s.GroupAlso) > 0 {
		w.stringListArg("group_by", append([]string{s.GroupBy}, s.GroupAlso...))
	} else {
		w.stringArg("group_by", s.GroupBy, "")
	}
	w.stringArg("group_rest", s.GroupRest, defaultGroupRest(s))
	w.boolArg("allow_empty", s.AllowEmpty, false)
	w.boolArg("skip_hidden", s.SkipHidden, s.TakesHidden)
	w.boolArg("each", s.Each, false)
	w.sweep(s.Sweep)
	w.rows(s.Rows)
	if s.Sheet != nil {
		w.arg("rows", quote(s.Sheet.Source+"/"+s.Sheet.Path))
	}
	if s.Comments != nil {
		w.boolArg("comments", *s.Comments, !*s.Comments)
	}
	if s.From != nil {
		w.stringListArg("from", s.From.Inputs)
	}
	w.records(s)
	if l := s.Listed; l != nil {
		w.open("listed", "")
		w.stringListArg("paths", l.Paths)
		w.stringArg("size", l.Size, "")
		w.stringArg("identity", l.Identity, "")
		w.close()
	}
	if s.Combine != nil {
		w.combine(s.Combine)
	}
	w.close()
}
