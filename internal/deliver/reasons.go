package deliver

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// Reason says why a file is kept. The values are stored, as the first word of its line in WHY.txt.
type Reason string

// The reasons.
const (
	OnlyCopy   Reason = "only-copy"
	Database   Reason = "database"
	Unfinished Reason = "unfinished"
	Above      Reason = "above"
	Edited     Reason = "edited"
	Table      Reason = "table"
	Original   Reason = "original"
	Pruned     Reason = "pruned"
	Removed    Reason = "removed"
	Conflict   Reason = "conflict"
	Changed    Reason = "changed"
	Open       Reason = "open"
)

// reasons has for each the text in WHY.txt, and one of two warnings: a report follows the command that has kept the file, and a reminder
// follows every command until the file is gone. The caller reports a conflict.
var reasons = map[Reason]struct{ why, report, reminder string }{
	OnlyCopy: {why: "an output has replaced it, and it may be the only copy",
		reminder: "outputs have replaced other files of the same name"},
	Database: {why: "a database must stay with its journals, and this may be the only copy",
		reminder: "databases have moved aside with their journals"},
	Unfinished: {why: "the {out} of an unfinished task whose input was moved, deleted or changed; it may have the only copy",
		reminder: "the input of unfinished tasks was moved, deleted or changed, so their {out} has moved aside"},
	Above: {why: "tasks wrote it outside {out}, and it could not be put in place; it may be the only copy",
		reminder: "files that tasks wrote outside {out} could not be put in place (to avoid this, name them without {out})"},
	Edited: {why: "it was edited, or was not written for the output that has replaced it",
		report: "files have moved aside, because they were edited, or were not written for these outputs"},
	Table: {why: "it was edited, or has results that the new table lacks",
		report: "the table of results was edited, or has results of another command or other items"},
	Original: {why: "a copy from before a task edited it again",
		report: "tasks run again on files that they have already edited, so those were copied"},
	Pruned: {why: "a former output that may be all that is left of its item",
		report: "former outputs have moved aside, because they may be all that is left of their items"},
	Removed: {why: "it was removed or replaced on the host",
		report: "files were removed or replaced on the host, so your versions have moved aside"},
	Conflict: {why: "the host's version of a file that you have changed too, or had open"},
	Changed:  {why: "it has just changed", report: "files have changed just before they were replaced, and have moved aside"},
	Open: {why: "a process has it open for writing",
		report: "files were open for writing, and have moved aside with what is written to them"},
}

// maxQuietBytes is how much may stay kept in one place without a reminder.
const maxQuietBytes = 1 << 30

// report is the subject of a warning.
type report struct {
	dir string
	why Reason
}

// label returns a path in the FS as the user would type it.
func (d *Dir) label(path string) string {
	if !filepath.IsAbs(path) {
		path = join(d.fsys.Name(), path)
	}
	if wd, err := os.Getwd(); err == nil {
		return strings.TrimPrefix(path, wd+"/")
	}
	return path
}

func (d *Dir) note(dir string, why Reason, name string) {
	r := report{d.label(dir), why}
	if d.reports[r] == nil {
		d.reports[r] = new(phrase.Examples)
	}
	d.reports[r].Add(d.label(d.path(name)))
}

// Report returns the warnings about the files that d has kept, except those of [Reminders].
func (d *Dir) Report() (warnings []string) {
	for r, files := range d.reports {
		if text := reasons[r.why].report; text != "" {
			warnings = append(warnings, fmt.Sprintf("%s: %s\nthey are kept in %q: remove what you do not need", text, files, r.dir))
		}
	}
	slices.Sort(warnings)
	return warnings
}

// Places returns the sorted directories in which d has kept files for a reason.
func (d *Dir) Places(why Reason) (dirs []string) {
	for r := range d.reports {
		if r.why == why {
			dirs = append(dirs, r.dir)
		}
	}
	slices.Sort(dirs)
	return dirs
}

// Reminders returns the warnings about what any command has kept in a directory: only copies, and other files if they are large.
func Reminders(dir string) (warnings []string) {
	var others phrase.Examples
	var otherBytes int64
	for _, kept := range listKept(Host, dir) {
		contents := measure(kept)
		for _, why := range slices.Sorted(maps.Keys(contents)) {
			c := contents[why]
			if reasons[why].reminder == "" {
				otherBytes += c.bytes
				others.Add(kept)
				continue
			}
			warnings = append(warnings, fmt.Sprintf("%s; the files are kept in %q (%s), such as %q\n"+
				"they may be the only copies: move them to where you want them, and remove the directory",
				reasons[why].reminder, kept, phrase.Bytes(c.bytes), c.first))
		}
	}
	if otherBytes > maxQuietBytes {
		warnings = others.AppendTo(warnings, "files that were set aside take "+phrase.Bytes(otherBytes)+": %s\nremove what you do not need")
	}
	return warnings
}

type content struct {
	bytes int64
	first string
}

// measure returns what a directory of listKept has for each reason.
func measure(dir string) map[Reason]content {
	fallback, lines := earlierReason(base(dir)), map[string]Reason{}
	if fallback == "" {
		fallback = OnlyCopy
		if f, err := open(Host, dir+"/"+whyFile); err == nil {
			lines = parseReasons(f)
			_ = f.Close() // only read
		}
	}
	found := map[Reason]content{}
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error { // returns no error
		if err == nil && e.IsDir() || name == ignoreFile || name == whyFile && earlierReason(base(dir)) == "" {
			return nil
		}
		above := name
		for above != "." && lines[above] == "" {
			above = path.Dir(above)
		}
		why := cmp.Or(lines[above], fallback)
		c := content{found[why].bytes, cmp.Or(found[why].first, name)}
		if info, err := os.Lstat(dir + "/" + name); err == nil {
			c.bytes += info.Size()
		}
		found[why] = c
		return nil
	})
	return found
}

// parseReasons returns the known reasons in a WHY.txt by their paths.
func parseReasons(r io.Reader) map[string]Reason {
	found := map[string]Reason{}
	for lines := bufio.NewScanner(r); lines.Scan(); {
		word, rest, _ := strings.Cut(lines.Text(), " ")
		quoted, _ := strconv.QuotedPrefix(rest) // "" is invalid too
		if name, err := strconv.Unquote(quoted); err == nil && reasons[Reason(word)].why != "" {
			found[name] = Reason(word)
		}
	}
	return found
}

// earlierReason returns the reason that releases up to 0.10.0 have put into the name of a directory, or "". Their reports are not repeated,
// so Edited stands for all reasons that have one.
func earlierReason(name string) Reason {
	rest, isReplaced := strings.CutPrefix(name, workdir.ReplacedPrefix)
	switch {
	case isReplaced && strings.Contains(rest, "-"):
		return Edited
	case isReplaced:
		return OnlyCopy
	case strings.HasPrefix(name, workdir.KeptPrefix):
		return Unfinished
	case strings.HasPrefix(name, workdir.ReservedPrefix+"above-"):
		return Above
	}
	return ""
}
