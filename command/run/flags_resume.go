package run

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/run/journal"
)

// resumeFlags choose which items run again.
type resumeFlags struct {
	resume, onlyFailed bool
	noTrace, prune     bool
	with               []string // after check, without the globs
	matched            []string // the matches of those
	ignore             []string
}

func (f *resumeFlags) bind(flags *pflag.FlagSet) {
	flags.BoolVar(&f.resume, "resume", false, "run only items that are new or unfinished, or whose files or command have changed")
	flags.BoolVar(&f.onlyFailed, "only-failed", false, "run only the items that the previous run of this command did not finish")
	flags.StringArrayVar(&f.with, "with", nil,
		"all tasks read this file, directory or glob `PATH`: after a change, -resume runs every item")
	flags.StringArrayVar(&f.ignore, "ignore", nil, "neither compare the paths that match `GLOB`, nor report that remote tasks missed them")
	flags.BoolVar(&f.noTrace, "no-trace", false, "do not trace which files the tasks use")
	flags.BoolVar(&f.prune, "prune", false, "with -resume: remove unedited outputs in -o that a run from nothing would not write")
}

// check checks the flags, and expands the globs of -with.
func (f *resumeFlags) check() error {
	if f.resume && f.onlyFailed {
		return exit.Usagef("-resume and -only-failed cannot be combined\n-resume runs the failed items too")
	}
	if f.prune && !f.resume {
		return exit.Usagef("-prune needs -resume\nadd -resume")
	}
	for _, glob := range f.ignore {
		if glob == "" || !doublestar.ValidatePattern(filepath.ToSlash(glob)) {
			return exit.Usagef("-ignore %q: invalid glob\nwrite it as in '*.log' or 'cache/**'", glob)
		}
	}
	var paths []string
	for _, path := range f.with {
		_, err := os.Stat(path)
		if err == nil {
			paths = append(paths, path)
			continue
		}
		if !strings.ContainsAny(path, "*?[{") {
			return exit.Usagef("-with %q: %v\nname a file or directory of this machine", path, errors.Unwrap(err))
		}
		matches, _ := doublestar.FilepathGlob(path, doublestar.WithNoHidden()) // an invalid glob matches nothing
		if len(matches) == 0 {
			return exit.Usagef("-with %q: no file matches\nname files or directories of this machine", path)
		}
		f.matched = append(f.matched, matches...)
	}
	f.with = paths
	return nil
}

// shared returns the paths of -with, including the matches of its globs.
func (f *resumeFlags) shared() []string { return slices.Concat(f.with, f.matched) }

func (f *resumeFlags) mode() journal.Mode {
	switch {
	case f.resume:
		return journal.Resume
	case f.onlyFailed:
		return journal.OnlyFailed
	}
	return journal.All
}
