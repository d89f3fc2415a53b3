package shard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// checkValues checks a split whose partitions have the values of a row or a combination, and all inputs.
func checkValues(s *sheaf.Split) error {
	name := "rows"
	if len(s.Sweep) > 0 {
		name = "sweep"
	} else if s.From != nil {
		name = "from"
	}
	for _, x := range []struct {
		name string
		set  bool
	}{
		{"base_path", s.BasePath != ""},
		{"glob", s.Glob != ""},
		{"match", s.Match != ""},
		{"partitions", s.Partitions != 0},
		{"stable", s.Stable},
		{"combine", s.Combine != nil},
		{"each", s.Each},
		{"records", s.Records != ""},
		{"rows", (s.Rows != nil || s.Sheet != nil) && name != "rows" || s.Rows != nil && s.Sheet != nil},
		{"from", s.From != nil && name != "from"},
		{"batch_size", s.From != nil && s.BatchSize > 1},
		{"max_bytes", s.From != nil && s.MaxBytes != 0},
		{"group_by", s.From != nil && s.GroupBy != ""},
	} {
		if x.set {
			return invalid("split."+x.name, fmt.Sprintf("%s cannot be used together with %s", x.name, name),
				"keep one: each partition of "+name+" has its own values, and reads all inputs")
		}
	}
	if err := checkGroupColumn(s); err != nil {
		return err
	}
	if name == "sweep" {
		_, err := NewSweep(s.Sweep)
		return err
	}
	return checkColumns("rows", "column", s.Columns())
}

// checkGroupColumn checks the group_by of a split with values.
func checkGroupColumn(s *sheaf.Split) error {
	switch columns := s.Columns(); {
	case s.GroupBy == "":
	case s.BatchSize > 1 || s.MaxBytes != 0:
		return invalid("split.group_by", "group_by of rows cannot be used together with batch_size or max_bytes",
			"keep one: each group is one partition")
	case len(columns) > 0 && !slices.Contains(columns, s.GroupBy):
		return invalid("split.group_by", fmt.Sprintf("group_by %q is not a column", s.GroupBy),
			cmp.Or(ListHint(columns), "with rows or a sweep, it names one of "+strings.Join(columns, ", ")))
	}
	return nil
}

// ListHint returns the hint for a missing column if the columns are those of a file that was read as a list of lines, and "" otherwise.
func ListHint(columns []string) string {
	if !slices.Equal(columns, []string{"1"}) {
		return ""
	}
	return `each line is one value, in the column "1", unless the file is named .csv, .tsv or .jsonl: rename it, or set its separator`
}

// checkColumns checks the names of values. Only the columns of a table may share a variable: another program chose them.
func checkColumns(field, label string, names []string) error {
	variables, seen := map[string]string{}, map[string]bool{}
	for i, n := range names {
		switch v := sheaf.RowVariable(n); {
		case n == "":
			return invalid("split."+field, fmt.Sprintf("%s %d has no name", label, i+1), "name it")
		case strings.IndexByte(n, 0) >= 0:
			return invalid("split."+field, fmt.Sprintf("%s %q contains a NUL byte", label, n), "rename it")
		case seen[n]:
			return invalid("split."+field, fmt.Sprintf("there are two %ss %q", label, n), "rename one of them")
		case variables[v] != "" && field != "rows":
			return invalid("split."+field, fmt.Sprintf("%ss %q and %q share the variable %s", label, variables[v], n, v),
				"rename one of them")
		default:
			variables[v], seen[n] = n, true
		}
	}
	return nil
}

// checkEach checks a split with one partition for each file.
func checkEach(s *sheaf.Split) error {
	if !s.Each {
		return nil
	}
	for _, x := range []struct {
		name string
		set  bool
	}{
		{"partitions", s.Partitions != 0},
		{"stable", s.Stable},
		{"records", s.Records != ""},
		{"batch_size", s.BatchSize > 1 && s.Combine != nil},
		{"max_bytes", s.MaxBytes != 0 && s.Combine != nil},
	} {
		if x.set {
			return invalid("split."+x.name, x.name+" cannot be used together with each, which makes one partition per file or tuple",
				"keep one of them")
		}
	}
	return nil
}
