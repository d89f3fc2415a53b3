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
	if s.From != nil {
		name = "from"
	} else if len(s.Sweep) > 0 {
		name = "sweep"
	}
	for _, x := range []struct {
		name string
		set  bool
	}{
		{"base_path", s.BasePath != ""},
		{"glob", s.Glob != "" && s.From == nil},
		{"match", s.Match != "" && (s.From == nil || s.Glob == "")},
		{"partitions", s.Partitions != 0},
		{"stable", s.Stable},
		{"combine", s.Combine != nil},
		{"each", s.Each},
		{"records", s.Records != ""},
		{"rows", (s.Rows != nil || s.Sheet != nil) && name != "rows" || s.Rows != nil && s.Sheet != nil},
		{"batch_size", s.From != nil && s.BatchSize > 1},
		{"max_bytes", s.From != nil && s.MaxBytes != 0},
	} {
		if x.set {
			return invalid("split."+x.name, fmt.Sprintf("%s cannot be used together with %s", x.name, name),
				"keep one: each partition of "+name+" has its own values, and reads all inputs")
		}
	}
	if err := checkGroupColumn(s); err != nil {
		return err
	}
	if len(s.Sweep) > 0 {
		if _, err := NewSweep(s.Sweep); err != nil {
			return err
		}
	}
	if s.Glob != "" {
		if len(s.Sweep) > 0 || s.GroupBy != "" || len(s.From.Inputs) > 1 {
			return invalid("split.glob", "the glob of a stage cannot be used together with sweep, group_by or a second input in from",
				"do that in the next stage")
		}
		if _, err := PartRule(s); err != nil {
			return err
		}
	}
	return checkColumns("rows", "column", s.Columns())
}

// checkGroupColumn checks the group_by of a split with values.
func checkGroupColumn(s *sheaf.Split) error {
	columns, by := s.Columns(), s.GroupColumns()
	if by != nil && (s.BatchSize > 1 || s.MaxBytes != 0) {
		return invalid("split.group_by", "group_by of rows cannot be used together with batch_size or max_bytes",
			"keep one: each group is one partition")
	}
	for i, name := range by {
		switch {
		case slices.Index(by, name) < i:
			return invalid("split.group_by", fmt.Sprintf("group_by names %q twice", name), "keep one")
		case len(columns) > 0 && !slices.Contains(columns, name):
			return invalid("split.group_by", fmt.Sprintf("group_by %q is not a column", name),
				cmp.Or(ListHint(columns), "with rows, a sweep or from, it names one of "+strings.Join(columns, ", ")))
		}
	}
	return nil
}

// PartRule returns the rule for the glob of a stage. It applies to the output of one partition, mounted at [PartMount].
func PartRule(s *sheaf.Split) (*Rule, error) {
	return Compile(&sheaf.Job{Inputs: []sheaf.Input{{Name: sheaf.PartColumn, Mount: PartMount}},
		Split: &sheaf.Split{BasePath: PartMount, Glob: s.Glob, Match: s.Match, BatchSize: 1, AllowEmpty: true,
			SkipHidden: s.SkipHidden, SkipDotfiles: s.SkipDotfiles}})
}

// PartMount is the base of the paths that a [PartRule] gets.
const PartMount = "/" + sheaf.PartColumn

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
