package output

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Search finds a file in a manifest. The lines are sorted by output, then path.
func Search(manifest []byte, output, path string) *sheaf.File {
	for len(manifest) > 0 {
		middle := len(manifest) / 2
		from, end := bytes.LastIndexByte(manifest[:middle], '\n')+1, len(manifest)
		if i := bytes.IndexByte(manifest[middle:], '\n'); i >= 0 {
			end = middle + i + 1
		}
		var f sheaf.File
		if f.UnmarshalJSON(manifest[from:end]) != nil {
			return nil
		}
		switch order := cmp.Or(strings.Compare(f.Output, output), strings.Compare(f.Path, path)); {
		case order < 0:
			manifest = manifest[end:]
		case order > 0:
			manifest = manifest[:from]
		case f.Link != "":
			return nil
		default:
			return &f
		}
	}
	return nil
}
