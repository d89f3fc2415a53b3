package jobspec

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// records reads the arguments that cut files between their records.
func (b *block) records(s *sheaf.Split) {
	b.stringArg("records", &s.Records)
	b.intArg("header", &s.Header)
	b.stringArg("separator", &s.Separator)
	b.stringArg("quotes", &s.Quotes)
}

// dialect checks the arguments that say how a table is written.
func (c *checker) dialect(s *sheaf.Split) {
	if p := sheaf.CheckDialect(s.Separator, s.Quotes); p != nil {
		c.fail(p.Field, p.Msg, "", p.Hint)
		return
	}
	if s.Records == sheaf.RecordsCSV || s.Rows != nil && s.Rows.File != "" {
		return
	}
	for _, arg := range [][2]string{{"separator", s.Separator}, {"quotes", s.Quotes}} {
		if arg[1] != "" {
			c.fail("split."+arg[0], arg[0]+" is set, but the split reads no table", "",
				`add records = "csv" or rows = "FILE", or leave it out`)
		}
	}
}

func (c *checker) records(s *sheaf.Split) {
	c.dialect(s)
	if s.Header != 0 {
		c.intValue("split.header", "header", s.Header)
	}
	if s.Records == "" {
		if s.Header != 0 {
			c.fail("split.header", "header is set without records", "", `add records = "csv", or leave header out`)
		}
		return
	}
	c.oneOf("split.records", "records", s.Records, sheaf.RecordsCSV, sheaf.RecordsLines, sheaf.RecordsJSONL)
	for _, x := range []struct {
		name, hint string
		set        bool
	}{
		{"partitions", "set max_bytes, the size of a piece", s.Partitions != 0},
		{"stable", "leave it out: pieces of a file that grows stay the same", s.Stable},
		{"combine", "leave one of them out", s.Combine != nil},
		{"each", "leave it out: each piece has a partition of its own", s.Each},
	} {
		if x.set {
			c.fail("split."+x.name, x.name+" cannot be used together with records, which cuts files into pieces", "", x.hint)
		}
	}
	if s.Match != "" && s.Match != sheaf.MatchFiles {
		c.fail("split.match", fmt.Sprintf("match is %s, and records cuts only files", quoted(s.Match)), "",
			`leave it out, or write match = "files"`)
	}
}

func (w *writer) records(s *sheaf.Split) {
	w.stringArg("records", s.Records, "")
	w.intArg("header", s.Header, 0)
	w.stringArg("separator", s.Separator, "")
	w.stringArg("quotes", s.Quotes, "")
}
