package uptodate

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/removals"
)

// outputFiles is the outputStore of a directory.
type outputFiles struct {
	paths *runpath.Paths
	opts  *Options
}

func (p outputFiles) label(name string) string { return p.paths.OutputPath(name) }

func (p outputFiles) isItem(name string) bool { return p.paths.IsItem(p.paths.OutputPath(name)) }

func (p outputFiles) stat(names []string, v deps.View) stamp.Set {
	return p.statWith(stamp.Options{View: v}, names)
}

func (p outputFiles) statWith(options stamp.Options, names []string) stamp.Set {
	paths := make([]string, len(names))
	for i, name := range names {
		paths[i] = p.paths.OutputPath(name)
	}
	files := options.Stat(paths...)
	if len(files.Files) < len(paths) { // some may be links that lead to no file
		for _, path := range paths {
			files.AddTarget(path)
		}
	}
	return files
}

// version hashes the size and the modification time.
func (p outputFiles) version(name string) uint64 {
	info, err := stamp.Lstat(p.paths.OutputPath(name))
	if err != nil || info.IsDir() { // outputs are files and links
		return 0
	}
	return deps.SizeAndTime(info)
}

// isFromRuns reports whether a file last changed during one of some runs. A size and a modification time are not enough: another command
// may have moved the only copy of an item to that name.
func (p outputFiles) isFromRuns(name string, runs []journal.Period) bool {
	info, err := stamp.Lstat(p.paths.OutputPath(name))
	if err != nil || deps.IsCopy(info) && p.paths.LeavesOut(name) { // outside -o, its content is no proof
		return false
	}
	changed, precision := deps.ChangeTime(info), int64(0)
	if _, raw := deps.InodeState(info); netfs.TickOf(raw) == netfs.CoarseTick {
		precision = int64(netfs.CoarseTick)
	}
	return slices.ContainsFunc(runs, func(p journal.Period) bool { return p.Start-precision < changed && changed <= p.End })
}

// remove also removes the directories below -o that are empty then.
func (p outputFiles) remove(names []string) (kept []string, _ error) {
	removed, kept := p.removeFiles(names, "")
	for _, name := range removed {
		p.opts.Removals.Add(removals.Pruned, p.paths.OutputPath(name))
		for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
			if isLink(p.paths.OutputPath(dir)) || os.Remove(p.paths.OutputPath(dir)) != nil {
				break
			}
			p.opts.Removals.Add(removals.Pruned, p.paths.OutputPath(dir))
		}
	}
	return kept, nil
}

// removeFiles removes outputs from a directory. What has to be kept goes to the working directory, since later steps read -o.
func (p outputFiles) removeFiles(names []string, keep deliver.Reason) (removed, left []string) {
	dir := deliver.New(deliver.Host, ".")
	for group := range deliver.Groups(names, p.paths.OutputPath) {
		changes := make([]deliver.Change, len(group))
		for i, name := range group {
			changes[i] = deliver.Change{Name: p.paths.OutputPath(name), Keep: keep}
			changes[i].Seen, _ = os.Lstat(changes[i].Name) // it may be gone
		}
		if dir.Apply(changes...) == nil {
			removed = append(removed, group...)
		} else {
			left = append(left, group...)
		}
	}
	p.opts.warnAll(dir.Report())
	return removed, left
}
