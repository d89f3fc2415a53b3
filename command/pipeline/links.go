package pipeline

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/sheaf"
)

// explainLink rewrites the error of a local run about a link out of its source, which names the path that a task would see.
func explainLink(job *sheaf.Job, message string) string {
	before, _, found := strings.Cut(message, " is a "+sheaf.EntryEscape.String())
	start := strings.IndexByte(before, '"')
	if !found || start < 0 {
		return message
	}
	mounted, _ := strconv.Unquote(before[start:]) // "" is in no input
	for _, in := range job.Inputs {
		source, err := url.Parse(in.Source)
		if err != nil || source.Scheme != "file" || !sheaf.PathWithin(mounted, in.Mount) {
			continue
		}
		link := filepath.Join(source.Path, strings.TrimPrefix(mounted, in.Mount))
		target, err := os.Readlink(link)
		if err != nil {
			continue
		}
		dir := filepath.Clean(source.Path)
		cwd, _ := os.Getwd() // without it, the paths stay absolute
		if short, err := filepath.Rel(cwd, dir); err == nil && filepath.IsLocal(short) && short != "." {
			dir, link = short, short+link[len(dir):]
		}
		return fmt.Sprintf("%q is a link to %q, which is outside input %q; set its source to the directory with the files themselves, "+
			"or to a copy: cp -RLp %s %s (within one file system, add -l to use no space)", link, target, in.Name,
			output.ShellQuote(dir), output.ShellQuote(dir+".copy"))
	}
	return message
}
