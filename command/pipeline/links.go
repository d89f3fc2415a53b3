package pipeline

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// explainLink rewrites the error of a local run about a link that it cannot follow, which names the path that a task would see.
func explainLink(job *sheaf.Job, message string) string {
	before, _, found := strings.Cut(message, " is a "+sheaf.EntryEscape.String())
	if !found {
		before, _, found = strings.Cut(message, " is a "+sheaf.EntryDangling.String())
	}
	start := strings.IndexByte(before, '"')
	if !found || start < 0 {
		return message
	}
	mounted, _ := strconv.Unquote(before[start:]) // "" is in no input
	for _, in := range job.Inputs {
		source, err := url.Parse(in.Source)
		if err != nil || source.Scheme != "file" || job.Multiregion != nil || !sheaf.PathWithin(mounted, in.Mount) {
			continue
		}
		link := filepath.Join(source.Path, strings.TrimPrefix(mounted, in.Mount))
		target, err := os.Readlink(link)
		if err != nil {
			continue
		}
		problem := "which is neither a file nor a directory"
		if info, err := os.Stat(link); err != nil {
			problem = "which cannot be read: " + errors.Unwrap(err).Error()
		} else if info.Mode().IsRegular() && strings.Contains(message, sheaf.EntryEscape.String()) {
			problem = "which is among the results or the state of this pipeline"
		} else if info.IsDir() || info.Mode().IsRegular() {
			continue
		}
		cwd, _ := os.Getwd() // without it, the path stays absolute
		if short, err := filepath.Rel(cwd, link); err == nil && filepath.IsLocal(short) {
			link = short
		}
		return fmt.Sprintf("%q is a link to %q, %s; correct the link, or remove it from input %q", link, target, problem, in.Name)
	}
	return message
}
