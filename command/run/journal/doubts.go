package journal

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

// Every run that reuses a finished item states the doubts about it, until the item has run again. Most follow from the files each time.
// Those that only one run can observe are recorded.

// DoubtKind selects the message of a doubt. Journals store these numbers.
type DoubtKind int64

// The kinds. The exported ones are warnings about the results of one run, which Repeat records.
const (
	ignoredCode      DoubtKind = iota // a file that the command names changed during a run
	coveredItems                      // items changed in a directory that the command names
	loginVariable                     // a variable that the command spells out, but that is no code, has changed
	changedInItem                     // a file of a directory or a row changed during its run
	truncatedTarget                   // a target of >> has shrunk
	doubledResults                    // tasks that ran again may have added to a file twice
	includableItem                    // an item has changed that others may import or extend
	rewrittenSource                   // a source file changed during two runs in a row
	changedAfterKill                  // a directory changed before the files that a killed run wrote there were recorded
	sharedByCommands                  // commands that name a file were added, removed, moved or repeated, and others that name it were not

	MissingOutputs
	HiddenPathKept
	SharedPathWritten
	DoneTwice   // tasks may have changed an item twice
	NotReturned // what tasks did to their copies of the files, and that is missing here

	// A run with tasks says these by itself, so only one without any repeats them.
	TasksLacked
	TasksSaw // a note, not a warning
)

const changedInItemFormat = "%s in finished items changed during the run; if not by their tasks, touch them and use -resume"

var doubtMessages = []struct {
	format, noun string
	warns        bool
}{
	ignoredCode:     {ignoredFormat, "file", false},
	coveredItems:    {coveringFormat, "path", false},
	loginVariable:   {"%s of the command changed since finished items ran; if results depend on them, add -env NAME", "variable", false},
	changedInItem:   {changedInItemFormat, "file", false},
	truncatedTarget: {truncatedFormat, "file", true},
	doubledResults:  {"%s may have results twice, because tasks ran again; reset and run everything to be sure", "file", true},
	includableItem:  {"%s with code or settings changed; if finished items import or extend them, run without -resume", "item", false},
	rewrittenSource: {"%s changed while finished items ran; unless tasks write them, run without -resume", "source file", true},
	changedAfterKill: {"%s changed after a run was killed; if you deleted its outputs or added inputs there, run without -resume", "path",
		false},
	sharedByCommands: {"finished commands share %s with commands that have since changed, moved or run again; " +
		"if those write them, run without -resume", "file", true},
}

// subject is what a doubt is about.
type subject struct {
	Kind DoubtKind
	Name string // a path, a variable, or the warning of Repeat
	Item string // unless it is "", only this item is in doubt
}

// doubt concerns the successes of a run and, unless Repeat recorded it, of all runs before that.
type doubt struct {
	subject
	Run int64 // its start
}

// addDoubt records a doubt about the successes up to a run. Before the new journal exists, carryDoubts does that.
func (j *Journal) addDoubt(s subject, run int64) {
	if j.doubts[s] < run {
		j.doubts[s] = run
		j.append(&doubt{s, run})
	}
}

// doubtEarlier records a doubt about all successes of earlier runs.
func (j *Journal) doubtEarlier(kind DoubtKind, name string) {
	j.addDoubt(subject{Kind: kind, Name: name}, j.earlierRuns[len(j.earlierRuns)-1].Start)
}

// maxIncludingItems is the length of a list beyond which its items are taken for data, whatever their names.
const maxIncludingItems = 1000

var settingsName = regexp.MustCompile(`(?i)\.(json|ya?ml|toml|ini|cfg|conf|tex)$`)

// noteIncludable records a doubt about the other items if an item has changed since a run, and is a script or has settings.
func (r *revision) noteIncludable(item int, since int64) {
	for _, path := range r.plan.Paths(item) {
		if len(r.states) <= maxIncludingItems && (scriptscan.HasCodeExt(path) || settingsName.MatchString(path)) &&
			statFiles([]string{path}, r.plan.Files).changed > since {
			r.doubtEarlier(includableItem, path)
		}
	}
}

// Repeat records a warning about the results of this run, for the runs that reuse any of them. j may be nil.
func (j *Journal) Repeat(kind DoubtKind, warning string) {
	if j != nil {
		j.addDoubt(subject{Kind: kind, Name: warning}, j.started)
	}
}

// reuse says how old the successes are that this run reuses, by the starts of their runs.
type reuse struct {
	oldest int64            // math.MaxInt64 if there are none
	items  map[string]int64 // those that doubts name; likewise
}

func (j *Journal) newReuse() reuse {
	u := reuse{math.MaxInt64, map[string]int64{}}
	for s := range j.doubts {
		u.items[s.Item] = math.MaxInt64
	}
	return u
}

// noteReuse notes a success whose members are all reused.
func (r *revision) noteReuse(s *success) {
	if r.reused.oldest = min(r.reused.oldest, s.Run); s.Continued { // its checkpoint is older
		r.reused.oldest = min(r.reused.oldest, r.earlier.Since)
	}
	for _, m := range s.Members {
		if run, ok := r.reused.items[m.Name]; ok {
			r.reused.items[m.Name] = min(run, s.Run)
		}
	}
}

// carryDoubts keeps the doubts about the successes that are kept, also for items that this run does not list.
func (r *revision) carryDoubts() {
	oldest := r.reused.oldest
	for run := range r.written.runs {
		oldest = min(oldest, run)
	}
	for s, run := range r.doubts {
		if oldest <= run || s.Kind == ignoredCode && !r.startsOver && r.finished == 0 { // checkpoints may be reused
			r.put(&doubt{s, run})
		} else {
			delete(r.doubts, s)
		}
	}
}

func (j *Journal) sortedDoubts() []subject {
	return slices.SortedFunc(maps.Keys(j.doubts), func(a, b subject) int { return strings.Compare(a.Name, b.Name) })
}

// stateDoubts prints a line for each kind of doubt about reused items.
func (r *revision) stateDoubts() {
	found, repeated := make([]examples, len(doubtMessages)), []subject(nil)
	for _, path := range slices.Sorted(maps.Keys(r.shared)) {
		found[ignoredCode].add(path)
	}
	for _, s := range r.sortedDoubts() {
		switch run := r.doubts[s]; {
		case s.Kind >= MissingOutputs && r.written.runs[run].done:
			repeated = append(repeated, s)
		case s.Kind < 0, s.Kind >= MissingOutputs, r.reused.oldest > run, s.Item != "" && r.reused.items[s.Item] > run:
		case s.Kind == doubledResults && (r.sharing.atRisk[s.Name] || fileSize(s.Name) == 0): // it was just named, or is reset
		default:
			found[s.Kind].add(s.Name)
		}
	}
	for kind, m := range doubtMessages {
		for _, line := range found[kind].appendTo(nil, m.format, m.noun) {
			if m.warns {
				r.opts.Warn(line)
			} else {
				r.opts.Notify(line)
			}
		}
	}
	r.repeatWarnings(repeated)
}

// repeatWarnings prints the first lines of what Repeat has recorded. Of those that differ only in numbers and names, it prints one.
func (r *revision) repeatWarnings(list []subject) {
	slices.SortStableFunc(list, func(a, b subject) int { // the latest run first, and its highest count
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(r.doubts[b], r.doubts[a]), cmp.Compare(len(b.Name), len(a.Name)),
			cmp.Compare(b.Name, a.Name))
	})
	printed, hasTasks := map[string]bool{}, slices.Contains(r.states, Pending)
	for _, s := range list {
		line, _, _ := strings.Cut(s.Name, "\n")
		wording := particulars.ReplaceAllString(line, "")
		if printed[wording] || s.Kind >= TasksLacked && hasTasks {
			continue
		}
		if printed[wording] = true; s.Kind == TasksSaw {
			r.opts.Notify("when finished items ran: " + line)
		} else {
			r.opts.Warn("when finished items ran: " + line)
		}
	}
}

// particulars matches the quoted names of a message, and its numbers with their nouns.
var particulars = regexp.MustCompile(`"(\\.|[^"])*"(, )?|( and )?\d[\d,]*( \w+)?`)
