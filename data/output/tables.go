package output

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// ChecksTables reports whether the merge of an output ends the last lines of tables, and looks for a header that nobody has stated.
func ChecksTables(o sheaf.Output) bool {
	return o.Merge == sheaf.MergeConcat && o.Header == 0 && !o.NoHeader
}

// HasRows reports whether a file's name says that each line is a row.
func HasRows(name string) bool { return MayHaveHeader(name) || hasExt(name, ".jsonl", ".ndjson") }

// MayHaveHeader reports whether a file's name says that its first line may name the columns.
func MayHaveHeader(name string) bool { return hasExt(name, ".csv", ".tsv") }

func hasExt(name string, exts ...string) bool {
	return slices.Contains(exts, strings.ToLower(path.Ext(name)))
}

// IsBinary reports whether a file with this first line is no text, whatever its name.
func IsBinary(header string) bool {
	return dialect.BinaryFormat([]byte(header)) != "" || dialect.BeginsWithNUL([]byte(header))
}
