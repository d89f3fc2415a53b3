package shard

import (
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// checkValues checks a split whose partitions have the values of a row or a combination, and all inputs.
func checkValues(s *sheaf.Split) error {
	name := "rows"
	if len(s.Sweep) > 0 {
		name = "sweep"
	}
	for _, x := range []struct {
		name string
		set  bool
	}{
		{"base_path", s.BasePath != ""},
		{"glob", s.Glob != ""},
		{"match", s.Match != ""},
		{"batch_size", s.BatchSize > 1},
		{"max_bytes", s.MaxBytes != 0},
		{"partitions", s.Partitions != 0},
		{"stable", s.Stable},
		{"group_by", s.GroupBy != ""},
		{"combine", s.Combine != nil},
		{"each", s.Each},
		{"records", s.Records != ""},
		{"rows", s.Rows != nil && name != "rows"},
	} {
		if x.set {
			return invalid("split."+x.name, fmt.Sprintf("%s cannot be used together with %s", x.name, name),
				"keep one: each partition of "+name+" has one set of values, and reads all inputs")
		}
	}
	if name == "sweep" {
		_, err := NewSweep(s.Sweep)
		return err
	}
	return checkColumns("rows", "column", s.Rows.Columns)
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
		{"batch_size", s.BatchSize > 1},
		{"max_bytes", s.MaxBytes != 0},
		{"partitions", s.Partitions != 0},
		{"stable", s.Stable},
		{"records", s.Records != ""},
	} {
		if x.set {
			return invalid("split."+x.name, x.name+" cannot be used together with each, which makes one partition per file",
				"keep one of them")
		}
	}
	return nil
}
