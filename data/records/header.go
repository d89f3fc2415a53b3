package records

import (
	"context"
	"io"
	"path"
	"strings"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// markedFormat is a format of lines whose header lines begin with a mark.
type markedFormat struct {
	suffix    string
	firstLine lazy.Pattern // identifies a stream
	mark      string
}

var headerMarks = []markedFormat{
	{".vcf", lazy.Regexp(`^##fileformat=VCF`), "#"},
	{".sam", lazy.Regexp(`^@(HD\tVN|SQ\tSN|RG\tID|PG\tID):`), "@"},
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
	lines := strings.SplitN(string(s.prefix(ctx)), "\n", 3)
	if mark != "" && strings.HasPrefix(lines[0], mark) ||
		mark == "" && len(lines) > 1 && (dialect.IsHeader(lines[0], lines[1]) || dialect.IsNames(lines[0])) {
		return strings.TrimSpace(lines[0])
	}
	return ""
}

// CheckTitle rejects a table that has several pieces, if each would begin with its title instead of the names of its columns.
func CheckTitle(ctx context.Context, s Source, rule Rule) error {
	if rule.Kind != sheaf.RecordsCSV || rule.Header != 1 {
		return nil
	}
	title := dialect.FindTitle(s.prefix(ctx), rule.Settings)
	if title.Records == 0 {
		return nil
	}
	return sheaf.Invalid.Errorf("its first line %.60q is a title, so only the first piece would have the names of the columns", title.Text).
		WithField("split.header").WithHintf("set header = %d (-header %[1]d) to repeat the names too, or delete the title", title.Records+1)
}

// prefix returns the beginning of a file's content.
func (s Source) prefix(ctx context.Context) (prefix []byte) {
	_ = s.file().read(ctx, func(text io.Reader, _ *decompress.Reader, _ string) (err error) { // cutting reports errors
		prefix, err = io.ReadAll(io.LimitReader(text, nearCut))
		return err
	})
	return prefix
}

// CheckHeaderStated rejects a table that has several pieces, if only the first would have the names of its columns.
func CheckHeaderStated(ctx context.Context, s Source, rule Rule) error {
	if rule.NoHeader {
		return nil
	}
	if line := UnsetHeader(ctx, s, rule); line != "" {
		return sheaf.Invalid.Errorf("its first line %.60q looks like a header, which only the first piece would have", line).
			WithField("split.header").WithHint("write header = 1 (-header 1) to repeat it in each piece, or header = 0 if it is a row")
	}
	return nil
}
