package records

import (
	"context"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

var columnName = regexp.MustCompile(`^[\pL_#][^@:]{0,39}$`)

// markedFormat is a format of lines whose header lines begin with a mark.
type markedFormat struct {
	suffix    string
	firstLine *regexp.Regexp // identifies a stream
	mark      string
}

var headerMarks = []markedFormat{
	{".vcf", regexp.MustCompile(`^##fileformat=VCF`), "#"},
	{".sam", regexp.MustCompile(`^@(HD\tVN|SQ\tSN|RG\tID|PG\tID):`), "@"},
}

// headerMark returns what the header lines of a file begin with, or "" if its format has no such lines.
func headerMark(name string, prefix []byte) string {
	suffix := strings.ToLower(path.Ext(decompress.TrimSuffix(name)))
	for _, format := range headerMarks {
		if suffix == format.suffix || format.firstLine.Match(prefix) {
			return format.mark
		}
	}
	return ""
}

// UnsetHeader returns the first line of a file if that looks like a header which the rule does not repeat, and otherwise "".
func UnsetHeader(ctx context.Context, s Source, rule Rule) string {
	mark := headerMark(s.Name, nil)
	namedLikeTable := mark != "" || KindByName(s.Name) == sheaf.RecordsCSV
	if rule.Header > 0 || rule.Kind != sheaf.RecordsCSV && (rule.Kind != sheaf.RecordsLines || !namedLikeTable) {
		return ""
	}
	var prefix []byte
	_ = s.file().read(ctx, func(text io.Reader, _ *decompress.Reader, _ string) (err error) { // cutting reports errors
		prefix, err = io.ReadAll(io.LimitReader(text, nearCut))
		return err
	})
	lines := strings.SplitN(string(prefix), "\n", 3)
	if mark != "" && strings.HasPrefix(lines[0], mark) ||
		mark == "" && len(lines) > 1 && (dialect.IsHeader(lines[0], lines[1]) || isNames(lines[0])) {
		return strings.TrimSpace(lines[0])
	}
	return ""
}

// isNames reports whether a line has only what may be the names of columns. Above records without numbers, that is the only sign.
func isNames(line string) bool {
	return !slices.ContainsFunc(dialect.SplitCells(line), func(cell string) bool {
		return !columnName.MatchString(strings.Trim(cell, "\ufeff\" \r"))
	})
}
