package pipeline

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// explainLink rewrites the error of a local run about a link that cannot be followed. The agent names the path that a task would see;
// the user needs the link on this machine, and its target. Other messages are returned unchanged.
func explainLink(job *sheaf.Job, message string) string {
	mounted, escapes := parseLinkError(message)
	if mounted == "" || job.Multiregion != nil {
		return message
	}
	for _, in := range job.Inputs {
		dir, ok := localPath(in.Source)
		if !ok || !sheaf.PathWithin(mounted, in.Mount) {
			continue
		}
		link := filepath.Join(dir, strings.TrimPrefix(mounted, in.Mount))
		target, err := os.Readlink(link)
		if err != nil {
			continue
		}
		problem := linkProblem(link, escapes)
		if problem != "" {
			return fmt.Sprintf("%q is a link to %q, %s; correct the link, or remove it from input %q",
				shortPath(link), target, problem, in.Name)
		}
	}
	return message
}

// parseLinkError returns the path in an error about a dangling link, or about one that leads out of its input. For any other message it
// returns "".
func parseLinkError(message string) (mounted string, escapes bool) {
	before, _, escapes := strings.Cut(message, " is a "+sheaf.EntryEscape.String())
	if !escapes {
		var dangles bool
		before, _, dangles = strings.Cut(message, " is a "+sheaf.EntryDangling.String())
		if !dangles {
			return "", false
		}
	}
	start := strings.IndexByte(before, '"')
	if start < 0 {
		return "", false
	}
	mounted, _ = strconv.Unquote(before[start:]) // "" if it is malformed
	return mounted, escapes
}

// linkProblem describes why the target of a link cannot be an input, or returns "" if nothing is wrong with it now.
func linkProblem(link string, escapes bool) string {
	info, err := os.Stat(link)
	switch {
	case err != nil:
		return "which cannot be read: " + errors.Unwrap(err).Error()
	case info.Mode().IsRegular() && escapes:
		return "which is among the results or the state of this pipeline"
	case info.IsDir(), info.Mode().IsRegular():
		return ""
	}
	return "which is neither a file nor a directory"
}
