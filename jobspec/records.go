package jobspec

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// records reads the arguments that cut files between their records.
func (b *block) records(s *sheaf.Split) {
	b.stringArg("records", &s.Records)
	b.intArg("header", &s.Header)
	b.boolArg("stdin", &s.Stdin)
	b.stringArg("separator", &s.Separator)
	b.stringArg("quotes", &s.Quotes)
}

// dialect checks the arguments that say how a table is written.
func (c *checker) dialect(s *sheaf.Split) {
	if p := sheaf.CheckDialect(s.Separator, s.Quotes); p != nil {
		c.fail(p.Field, p.Msg, "", p.Hint)
		return
	}
	if s.Records == sheaf.RecordsCSV || s.Rows != nil && s.Rows.File != "" || s.Sheet != nil {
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
	c.oneOf("split.records", "records", s.Records, sheaf.RecordsCSV, sheaf.RecordsLines, sheaf.RecordsJSONL,
		sheaf.RecordsFASTA, sheaf.RecordsFASTQ, sheaf.RecordsParquet)
	if s.Header != 0 && (s.Records == sheaf.RecordsFASTA || s.Records == sheaf.RecordsFASTQ || s.Records == sheaf.RecordsParquet) {
		c.fail("split.header", fmt.Sprintf("header is set, but records = %s has no header lines", quoted(s.Records)), "", "leave it out")
	}
	for _, x := range []struct {
		name, hint string
		set        bool
	}{
		{"partitions", "set max_bytes, the size of a piece", s.Partitions != 0},
		{"group_by", "each file is cut by itself, so for files that belong together, such as paired reads, leave records out",
			s.GroupBy != ""},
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

// stdin checks a job whose tasks read their piece from standard input.
func (c *checker) stdin(j *sheaf.Job) {
	switch s := j.Split; {
	case !s.Stdin:
	case s.Records == "":
		c.fail("split.stdin", "stdin is set without records", "", `add records = "lines", or leave stdin out`)
	case s.Records == sheaf.RecordsParquet:
		c.fail("split.stdin", "a Parquet file cannot be read from standard input, because readers begin at its end", "",
			"leave stdin out, and pass ${item.path} to the program")
	case s.BatchSize > 1:
		c.fail("split.stdin", "stdin cannot be used together with batch_size: a task reads one piece", "",
			"leave batch_size out, and raise max_bytes")
	case j.Task.Driver != "exec":
		c.fail("split.stdin", fmt.Sprintf("driver %s cannot provide standard input; only exec can", quoted(j.Task.Driver)), "",
			`leave stdin out, and read the file ${item.path}, as in sh -c 'PROGRAM < "$SHEAF_ITEM"'`)
	}
}

func (w *writer) records(s *sheaf.Split) {
	w.stringArg("records", s.Records, "")
	w.headerArg(s.Header, s.NoHeader)
	w.boolArg("stdin", s.Stdin, false)
	w.stringArg("separator", s.Separator, "")
	w.stringArg("quotes", s.Quotes, "")
}

// headerArg writes a 0 only if it was stated.
func (w *writer) headerArg(lines int, isStatedZero bool) {
	omitted := 0
	if isStatedZero {
		omitted = -1
	}
	w.intArg("header", lines, omitted)
}
