package journal

import (
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Header is the first entry.
type Header struct {
	Files      bool     // the items are files
	Generation int64    // names the file that has the stdout
	Runs       []Period // when this command ran; the last is the run that wrote the journal, and has no end
	Changed    string   // the change of the command that made successes outdated
	PieceBytes int64    // see uptodate.Plan
	Since      int64    // the start of the last run that started over
	Traced     bool     // the last run had its tasks traced
	// KnowsOriginals says that successes have OnlyCopies, and members Pinned. A run of 0.5.0 or before drops all three.
	KnowsOriginals bool

	// Place is where the last run was, and so where the paths of all entries belong. It is zero in journals of 0.5.0 and before.
	Place Place
	// IsPortable says that others may read the journal, and that its files may be a clone. IsMoved says that it has had another Place.
	IsPortable, IsMoved bool
	// HasContents says that stamps have the attributes of the command's deps.Contents. Up to 0.10.0, only portable ones had.
	HasContents bool
}

// Place has the directories of a run.
type Place struct {
	deps.Place
	Spelled      deps.Place // as the shell has them, which may be through links
	Out, RealOut string     // -o as the user spelled it, and in the form of traces; "" without one, and for a bucket
}

// IsSame reports whether two places have the same directories, however they were reached.
func (p Place) IsSame(other Place) bool {
	p.Spelled = other.Spelled
	return p == other
}

// Period is a time span in nanoseconds since 1970.
type Period struct {
	Start, End int64
	OnCopies   bool // see uptodate.Plan
}

// TaskRecord is what the journal knows of a task that has ended. Its flags combine to four states:
//
//	state     flags            what it has                              what it is for
//	counting  none of these    everything                               its items are done while nothing differs
//	held      Held             everything                               its items were due, but no later task has replaced it
//	void      Void, maybe Due  the names of its items and outputs       finding leftovers and only copies
//	failed    Failed           the names of its items, a part of Trace  knowing which files its task has written
//
// A task is recorded as counting if it succeeds, as failed if it fails after writing files, and as void if only some of its outputs
// were uploaded. Each later run revises the records (uptodate/revise.go):
//
//	counting, held → counting  nothing differs for at least one of its items, or -accept says so
//	counting, held → held      its items run again, and it could count again if the difference goes away
//	counting, held → void      otherwise. A held one also leaves a void one, for its outputs
//	failed         → void      always
//	void           → gone      when it has no leftovers any more
//
// A record without items in the run's list keeps its state. Outdated, Unlisted, Continued, Partial, Shrunk and Resized qualify a
// counting or held record, in any combination. Elsewhere, "success" means such a record.
type TaskRecord struct {
	Signature uint64 // of its first unit
	Void      bool   // it no longer counts, and is kept only for the names of its items and outputs
	Outdated  bool   // the command has changed since
	Unlisted  bool   // a run without its items has followed since its files were compared
	Continued bool   // it started from a checkpoint, so Stdout may lack its beginning
	Partial   bool   // Stdout is also that of items that are no longer among Members
	Shrunk    bool   // it counted only because the mode was OnlyFailed, although it has lost members
	Resized   bool   // the size of batches has changed since
	Held      bool   // its items were due to run again. It counts again if the reason goes away before another success replaces it
	Due       bool   // its items had to run again, and it is not held. That lasts while it is void
	Failed    bool   // it is no success, and has only the names of its items and the files that its task has written
	Stdout    extent
	Outputs   []string
	Written   stamp.Stamp // of the outputs
	Members   []Member
	Run       int64 // the start of its run
	// Versions has the version of each output, unless Written stands for all.
	Versions []uint64
	// Trace is an encoded deps.Trace, or empty. One with a Gap has only some of the task's files.
	Trace []byte
	// Accepted is the start of the last run that took it for up to date with -accept, or 0.
	Accepted int64
	// FormerParts is the set of the command's parts that have changed since a held or pinned success, by their keys and former
	// content, or 0.
	FormerParts deps.SetID
	// OnlyCopies says that its outputs may be the only copies of originals that the task has consumed.
	OnlyCopies bool
	// Digests has a hash of the content that the task gave each output, or 0 for one that was not read. It may be empty.
	Digests []uint64

	// Reason, unless it is "", says why the task has to run again even if its files are the same.
	Reason string
	// MentionsDir and MentionsHome say that outputs in a bucket spell out these directories of its Place.
	MentionsDir, MentionsHome bool
	// Variables is the ID of those with which its result is valid. It is 0 in the records of 0.9.0 and before.
	Variables uint64
	// Redone says that it is void because its items ran again, so that its outputs go once those have succeeded.
	Redone bool
}

// Variables are the inherited variables that successes refer to.
type Variables struct {
	ID       uint64
	Snapshot string // an envvar.Snapshot, as JSON
}

// SharedFile is a file that tasks read and share as writers, in its state at the end of a run.
type SharedFile struct {
	Path  string
	Stamp stamp.Stamp // zero if the user has changed it, and has yet to say what follows
}

// StoredSet is a set that traces refer to.
type StoredSet struct {
	ID    deps.SetID
	Files []deps.Access
}

// extent is a part of the file that has the stdout. A Size of -1 means that the stdout was not kept.
type extent struct {
	Offset, Size int64
	Sum          uint64
}

// Member is an item of a task, in its state after the task.
type Member struct {
	Name       string
	Repeat     int64  // how many earlier items of the list have the same name and Combination, plus that Combination
	Modified   bool   // the task changed or deleted it
	Emptied    bool   // it is a file that the task has written and left empty
	Pinned     bool   // its trace shows that the task has changed its originals, and has no source left
	Modes      uint64 // see stamp.Set
	Stamp      stamp.Stamp
	Named      []NamedFile // those of Plan.Named that exist
	Dirs       []PinnedDir // if it is Pinned
	OtherModes bool        // its permissions differ at the start of the present run
}

// PinnedDir is a directory of an item in which its task has changed originals.
type PinnedDir struct {
	Path    string
	Visible uint64 // of its stamp after the task, without swap files and the like
}

// NamedFile is a file, directory or glob that the command derives from an item, in its state after the task.
type NamedFile struct {
	Index   int64 // in Plan.Named
	Count   int64 // of its files
	Written bool  // it changed during the run
	Stamp   stamp.Stamp
}

// UnfinishedBatches has, for each name of the list, the number from 1 of the batch that the run has planned for it, or 0.
type UnfinishedBatches []int64
