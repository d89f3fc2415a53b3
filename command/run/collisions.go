package run

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/journal"
)

// watchSharedPaths returns a function that has a warning about the files which several tasks name and which were written meanwhile.
// The command alone does not show whether it reads or writes them.
func (r *Runner) watchSharedPaths() (warning func() string) {
	if r.plan == nil || r.plan.Len() == 0 || r.list.Len() < 2 {
		return func() string { return "" }
	}
	shared, before := r.command.SharedPaths(r.plan), map[string]uint64{}
	dirs := map[string]uint64{} // a scratch file leaves a trace only in its directory
	for _, s := range shared {
		if before[s.Path] = journal.Version(s.Path); s.Scratch {
			dirs[s.Path] = journal.Version(filepath.Dir(s.Path))
		}
	}
	return func() string {
		written := slices.DeleteFunc(shared, func(s cmdline.SharedPath) bool {
			version, first := before[s.Path]
			delete(before, s.Path)
			if first && s.Scratch && r.taskFlags.jobs != 1 && !r.uploadsFiles() && journal.Version(filepath.Dir(s.Path)) != dirs[s.Path] {
				return false
			}
			info, err := os.Stat(s.Path)
			return !first || err != nil || !info.Mode().IsRegular() || info.Size() == 0 || // a lock is empty
				journal.Version(s.Path) == version
		})
		if len(written) > 0 {
			s := written[0]
			return fmt.Sprintf("results may be lost: several tasks name %s that the run wrote, such as %q for %q and %q\n"+
				"give each task its own file, as -o DIR and {out} do, or append with >>",
				output.Count(len(written), "file"), s.Path, r.list.Name(s.First), r.list.Name(s.Second))
		}
		return ""
	}
}
