package items

import (
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// urlMount is where a job has the files of its URL.
const urlMount = "/in"

var urlScheme = regexp.MustCompile(`^[a-z][a-z0-9+.-]*://`)

func isURL(arg string) bool { return urlScheme.MatchString(arg) && !exists(arg) }

// setURLs sets the input and the split that find the files of a URL.
func (l *List) setURLs() error {
	o := &l.options
	if len(o.Args) > 1 {
		return sheaf.Invalid.New("a URL cannot be combined with other items").
			WithHint("write one URL with a glob, as in 's3://bucket/{a,b}/*.jpg'")
	}
	source, glob := o.Args[0], "**"
	if i := strings.IndexAny(source, "*[{"); i >= 0 {
		i = strings.LastIndexByte(source[:i], '/') + 1
		source, glob = source[:i], source[i:]
	}
	l.Kind, l.Inputs = Staged, []sheaf.Input{{Name: "input", Source: source, Mount: urlMount}}
	l.Split = &sheaf.Split{Glob: "/" + glob, Match: sheaf.MatchFiles, Each: o.GroupBy == "", GroupBy: o.GroupBy, BatchSize: o.BatchSize,
		MaxBytes: sheaf.Size(o.MaxBytes)}
	return nil
}
