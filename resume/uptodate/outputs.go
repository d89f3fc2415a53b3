package uptodate

import (
	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// outputStore has what came through {out}, by the names below -o.
type outputStore interface {
	// label returns an output as the user knows it.
	label(name string) string
	// version returns a hash of the state of an output that is cheap to find, or 0 if it is gone.
	version(name string) uint64
	// stat returns the outputs that exist.
	stat(names []string, v deps.View) stamp.Set
	isItem(name string) bool
	// isFromRuns reports whether an output may have been written in one of some runs.
	isFromRuns(name string, runs []journal.Period) bool
	// remove removes outputs, and returns those that stay, with an error that explains one of them if it knows any.
	remove(names []string) (kept []string, err error)
}

// stampOutputs returns the state of some outputs. It reads none that are provably as in known.
func stampOutputs(out outputStore, names []string, known stamp.Stamp) stamp.Stamp {
	set := out.stat(names, deps.View{})
	return set.ReadOutputs(known)
}

// describeOutputs notes the state of the outputs of a success.
func describeOutputs(out outputStore, s *journal.TaskRecord, v deps.View) {
	set := out.stat(s.Outputs, v)
	s.Written = set.ReadOutputs(stamp.Stamp{})
	if len(s.Outputs) > 1 || len(set.Files) > 0 && isLink(set.Files[0].Path) { // the stamp of a link is lost with its target
		s.Versions = outputVersions(out, s)
	}
	if len(set.Files) == 0 {
		return
	}
	digests := map[string]uint64{}
	for _, f := range set.Files {
		digests[f.Path] = f.Digest
	}
	for _, name := range s.Outputs {
		s.Digests = append(s.Digests, digests[out.label(name)])
	}
}

// digestOutput returns what describeOutputs would note as the digest of an output. It reads the file in any case, because that is about
// to be removed or replaced.
func digestOutput(out outputStore, name string) (digest uint64) {
	if files := out.stat([]string{name}, deps.View{}).Files; len(files) > 0 && !files[0].IsLarge() {
		digest, _ = fileversion.Digest(files[0].Path, deps.MaxHashedBytes) // 0 proves nothing
	}
	return digest
}

// mayHideEdit reports whether -by-time takes an output for unchanged, although its key is another and it is too large to be read.
func (r *run) mayHideEdit(path string) bool {
	if !r.opts.ByTime {
		return false
	}
	info, err := stamp.Lstat(path)
	return err == nil && deps.IsCopy(info) && info.Size() > deps.MaxHashedBytes
}

// outputVersions returns the versions that the outputs of a success had after its task, or zeros if they are not known.
func outputVersions(out outputStore, s *journal.TaskRecord) []uint64 {
	if len(s.Versions) == len(s.Outputs) {
		return s.Versions
	}
	versions := make([]uint64, len(s.Outputs))
	if out.stat(s.Outputs, deps.View{}).Stamp.Visible == s.Written.Visible {
		for i, name := range s.Outputs {
			versions[i] = out.version(name)
		}
	}
	return versions
}

// isOutputGone reports whether nothing has the name of an output.
func (r *run) isOutputGone(name string) bool { return r.out.version(name) == 0 }
