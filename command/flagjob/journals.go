package flagjob

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/sheaf"
)

// journalWarnings names the journals that inputs of single files leave out. For a job whose inputs are listed, the split does that,
// unless the file is uploaded, as with uploadsAll.
func journalWarnings(job *sheaf.Job, uploadsAll bool) (warnings []string) {
	for _, in := range job.Inputs {
		source, err := url.Parse(in.Source)
		isCheckedBySplit := job.Splits() && !in.Upload && !uploadsAll
		if err != nil || source.Scheme != "file" || isCheckedBySplit {
			continue
		}
		database, err := filepath.EvalSymlinks(filepath.FromSlash(source.Path))
		if err != nil || !isRegular(database) {
			continue
		}
		for _, suffix := range sheaf.JournalSuffixes {
			if info, err := os.Stat(database + suffix); err == nil && info.Size() > 0 && suffix != "-shm" {
				warnings = append(warnings, fmt.Sprintf("tasks get the database of input %q without its journal %q, so they may miss its "+
					"last changes\ngive them the whole directory, or checkpoint the database first", in.Name, database+suffix))
			}
		}
	}
	return warnings
}
