package move

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// maxQuietBytes is how much may stay set aside in one place without a reminder.
const maxQuietBytes = 1 << 30

// reportFormats have verbs for the files, and for their directory.
var reportFormats = map[Reason]string{
	Edited:    "outputs have replaced files that their items had not left so: %s\nthose are kept in %s: remove what you do not need",
	Originals: "tasks run again on files that they have already edited: %s\ncopies are kept in %s: remove what you do not need",
	Pruned: "former outputs have moved aside, because they may be all that is left of their items: %s\n" +
		"they are kept in %s: remove what you do not need",
	Removed: "files were removed or replaced on the host, so your versions have moved aside: %s\n" +
		"they are kept in %s: remove what you do not need",
}

// Report returns the warning about the files that this run has set aside, if any. [Reminders] has that about OnlyCopies.
func (d *Aside) Report() []string {
	if d.path == "" || d.reason == OnlyCopies {
		return nil
	}
	label, _ := DescribeAside(d.path)
	return d.files.AppendTo(nil, fmt.Sprintf(reportFormats[d.reason], "%s", strings.ReplaceAll(label, "%", "%%")))
}

// Reminders returns the warnings about what any run has set aside within a parent: only copies, and other files if they are large.
func Reminders(parent string) (warnings []string) {
	var others phrase.Examples
	var otherBytes int64
	for _, dir := range ListAside(parent, workdir.ReplacedPrefix) {
		if hasReason := strings.Contains(strings.TrimPrefix(filepath.Base(dir), workdir.ReplacedPrefix), "-"); hasReason {
			bytes, _ := measure(dir)
			otherBytes += bytes
			others.Add(dir)
		} else if label, hasFiles := DescribeAside(dir); hasFiles {
			warnings = append(warnings, "outputs have replaced other files of the same name, which are kept in "+label+
				"\nthey may be the only copies: move them to where you want them")
		}
	}
	if otherBytes > maxQuietBytes {
		warnings = others.AppendTo(warnings, "files that were set aside take "+phrase.Bytes(otherBytes)+": %s\nremove what you do not need")
	}
	return warnings
}

// DescribeAside returns the quoted path of a directory with its size, and whether it still has files of the user.
func DescribeAside(dir string) (label string, hasFiles bool) {
	bytes, hasFiles := measure(dir)
	return fmt.Sprintf("%q (%s)", dir, phrase.Bytes(bytes)), hasFiles
}

func measure(dir string) (bytes int64, hasFiles bool) {
	own := filepath.Join(dir, ignoreFile)
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error { // returns no error
		switch {
		case err != nil:
			hasFiles = true // nobody knows
		case !e.IsDir() && path != own:
			hasFiles = true
			if info, err := e.Info(); err == nil {
				bytes += info.Size()
			}
		}
		return nil
	})
	return bytes, hasFiles
}
