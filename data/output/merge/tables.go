package merge

import (
	"strings"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
)

// isTable reports whether a part is text whose last line must end, in an output that states no header.
func (r rule) isTable(f *sheaf.File) bool {
	return r.checksTables && output.HasRows(f.Path) && !output.IsBinary(f.Header)
}

// firstLines finds a header that each part of a table repeats.
type firstLines struct {
	hasFirst bool
	line     string
	parts    int // that are not empty
	differ   bool
	hasRows  bool // a part has more lines
}

// add adds a part. first is the first part of the file.
func (l *firstLines) add(first, part *sheaf.File) {
	if !l.hasFirst {
		l.hasFirst = true
		l.add(first, first)
	}
	if part.Size == 0 {
		return
	}
	line := strings.TrimRight(string(textfile.Decode([]byte(part.Header))), "\r\n")
	l.differ = l.differ || line == "" || l.parts > 0 && line != l.line
	l.line, l.parts, l.hasRows = line, l.parts+1, l.hasRows || part.Size > int64(len(part.Header))
}

func (l *firstLines) check(outputName, path string) error {
	if l.parts < 2 || l.differ || !l.hasRows {
		return nil
	}
	return sheaf.Conflict.Errorf("merge output %q: each part of %q begins with %s", outputName, output.Clip(path), quoteHeader(l.line)).
		WithField("output." + outputName).
		WithHint("write header = 1 in the output to keep that line once, or header = 0 to keep it in each part")
}
