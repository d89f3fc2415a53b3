package state

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/errorline"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of an ErrorLog: it must stay readable, and cheap for ten million partitions that fail at random.
const (
	MaxErrorGroups = 10  // the last of them takes all other causes
	MaxErrorRanges = 256 // ranges per group; a full group only counts further partitions
	// maxCauses is how many groups may differ only in stderr. A program that prints a different error every time must leave groups for
	// other exit codes.
	maxCauses = 5
)

const (
	// otherCauses is the key of the group for failures that fit in no other group. It also ends the key of the group
	// for further causes with one message.
	otherCauses = ""
	// causeMark separates the message from the cause in a key.
	causeMark = "\n"
)

// ErrorLog holds the failures of a run's partitions that have not succeeded since, grouped by cause, in order of appearance. It never
// changes once it is in a snapshot. A group whose ranges are full counts further partitions without listing them, and only once they have
// failed permanently: it could not detect later that they succeeded.
//
// Below [level.Recovery], stderr is not part of the cause, the example is the first one, and full groups count every
// attempt.
type ErrorLog struct {
	Groups []ErrorEntry `json:"groups"`
}

// ErrorEntry is one group. Its example is its lowest partition that failed permanently, or else any other.
type ErrorEntry struct {
	Key   string            `json:"key"` // shared by all its failures
	Kind  sheaf.FailureKind `json:"kind"`
	Group sheaf.ErrorGroup  `json:"group"`
	Final bool              `json:"final,omitempty"` // the example's partition gets no further attempt
}

// ErrorItem is one failure.
type ErrorItem struct {
	Kind     sheaf.FailureKind
	ExitCode int32 // -1 if there is none
	Message  string
	Stderr   string // last lines
	Retried  bool   // the partition gets or has another attempt
}

// groupKey returns the key of the group that a failure belongs to. If that group mixes causes, mixed is true.
func (l *ErrorLog) groupKey(e ErrorItem, byCause bool) (key string, mixed bool) {
	key = e.Kind.String() + " " + strconv.Itoa(int(e.ExitCode)) + " "
	if byCause {
		prefix := key + generalize(e.Message) + causeMark
		key = prefix + ">" + generalize(errorline.Find(e.Stderr))
		if l.groupIndex(key) < 0 && l.countPrefix(prefix) >= maxCauses {
			key, mixed = prefix+otherCauses, true
		}
	} else {
		key += maskNumbers(e.Message)
	}
	if l.groupIndex(key) < 0 && len(l.Groups) >= MaxErrorGroups-1 {
		return otherCauses, true
	}
	return key, mixed
}

func (l *ErrorLog) groupIndex(key string) int {
	return slices.IndexFunc(l.Groups, func(g ErrorEntry) bool { return g.Key == key })
}

func (l *ErrorLog) countPrefix(prefix string) (n int) {
	for i := range l.Groups {
		if strings.HasPrefix(l.Groups[i].Key, prefix) {
			n++
		}
	}
	return n
}

// mixedPrefix begins the message of a group that mixes causes.
const mixedPrefix = "other causes, for example: "

// Failed records that an attempt at partition i failed.
func (r *RunTxn) Failed(i int, e ErrorItem) {
	r.Succeeded(i)
	log, byCause := r.writableErrors(), r.level >= level.Recovery
	key, mixed := log.groupKey(e, byCause)
	message := e.Message
	if mixed {
		message = mixedPrefix + message
	}
	index := log.groupIndex(key)
	if index < 0 {
		g := sheaf.ErrorGroup{Message: message}
		if key != otherCauses && e.ExitCode >= 0 {
			code := int(e.ExitCode)
			g.ExitCode = &code
		}
		index, log.Groups = len(log.Groups), append(log.Groups, ErrorEntry{Key: key, Kind: e.Kind, Group: g})
	}
	entry := &log.Groups[index]
	g := &entry.Group
	g.Partitions = addToRanges(g.Partitions, i)
	if !byCause {
		g.Count++
		g.Example = cmp.Or(g.Example, e.Stderr)
		return
	}
	final := !e.Retried
	if !final && !g.Partitions.Contains(i) {
		return
	}
	g.Count++
	if p := g.ExamplePartition; p == nil || final && !entry.Final || final == entry.Final && i < *p {
		g.Message, g.Example, g.ExamplePartition, entry.Final = message, e.Stderr, &i, final
	}
}

// Succeeded forgets the failure of partition i, if one is recorded.
func (r *RunTxn) Succeeded(i int) {
	if r.Errors == nil {
		return
	}
	index := slices.IndexFunc(r.Errors.Groups, func(e ErrorEntry) bool { return e.Group.Partitions.Contains(i) || e.isExample(i) })
	if index < 0 {
		return
	}
	log := r.writableErrors()
	entry := &log.Groups[index]
	g := &entry.Group
	var dropped sheaf.Range
	g.Partitions, dropped = removeFromRanges(g.Partitions, i)
	entry.remove(i)
	for p := dropped.First; p <= dropped.Last && r.level >= level.Recovery; p++ {
		if r.Table().Row(p).State != sheaf.PartitionFailed {
			entry.remove(p)
		}
	}
	if g.Count == 0 {
		log.Groups = slices.Delete(log.Groups, index, index+1)
	}
}

// remove stops counting partition i. If it is the example, only the general form of its failure stays.
func (e *ErrorEntry) remove(i int) {
	g := &e.Group
	g.Count--
	if e.isExample(i) {
		g.Message, g.Example = e.generalText()
		g.ExamplePartition, e.Final = nil, false
	}
}

func (e *ErrorEntry) isExample(i int) bool {
	return e.Group.ExamplePartition != nil && *e.Group.ExamplePartition == i
}

// mixed reports whether the group's failures have several causes.
func (e *ErrorEntry) mixed() bool {
	return e.Key == otherCauses || strings.HasSuffix(e.Key, causeMark+otherCauses)
}

// generalText returns a message and a line of stderr that hold for every failure of the group.
func (e *ErrorEntry) generalText() (message, stderr string) {
	switch {
	case e.mixed():
		return "other causes", ""
	case e.Kind == sheaf.FailExit: // the exit code is part of the key
		return e.Group.Message, generalize(errorline.Find(e.Group.Example))
	}
	return generalize(e.Group.Message), generalize(errorline.Find(e.Group.Example))
}

// Text returns the message and the stderr of a failed partition, as far as they are on record. It does not return the names and numbers of
// another partition.
func (l *ErrorLog) Text(i int) (message, stderr string) {
	if l == nil {
		return "", ""
	}
	for offset := range l.Groups {
		e := &l.Groups[offset]
		switch {
		case e.isExample(i):
			return strings.TrimPrefix(e.Group.Message, mixedPrefix), e.Group.Example
		case !e.Group.Partitions.Contains(i):
		case e.mixed():
			return "", ""
		case e.Group.ExamplePartition == nil:
			return e.Group.Message, e.Group.Example
		default:
			return e.generalText()
		}
	}
	return "", ""
}

// ForgetErrors drops all failures.
func (r *RunTxn) ForgetErrors() {
	if r.Errors != nil {
		r.Change().Errors = nil
	}
}

// writableErrors returns the log for writing.
func (r *RunTxn) writableErrors() *ErrorLog {
	if !r.ownsErrors {
		clone := &ErrorLog{}
		if r.Errors != nil {
			clone.Groups = slices.Clone(r.Errors.Groups)
			for i := range clone.Groups {
				g := &clone.Groups[i].Group
				g.Partitions = slices.Clone(g.Partitions)
			}
		}
		r.Change().Errors = clone
		r.ownsErrors = true
	}
	return r.Errors
}

// addToRanges adds i to r, in place. A full list does not change.
func addToRanges(r sheaf.Ranges, i int) sheaf.Ranges {
	pos, found := slices.BinarySearchFunc(r, i, func(x sheaf.Range, i int) int {
		switch {
		case x.Last < i:
			return -1
		case x.First > i:
			return 1
		}
		return 0
	})
	if found {
		return r
	}
	left := pos > 0 && r[pos-1].Last == i-1
	right := pos < len(r) && r[pos].First == i+1
	switch {
	case left && right:
		r[pos-1].Last = r[pos].Last
		return slices.Delete(r, pos, pos+1)
	case left:
		r[pos-1].Last = i
		return r
	case right:
		r[pos].First = i
		return r
	case len(r) >= MaxErrorRanges:
		return r
	}
	return slices.Insert(r, pos, sheaf.Range{First: i, Last: i})
}

// removeFromRanges removes i from r, in place. A full list cannot split a range, and drops the part after i.
func removeFromRanges(r sheaf.Ranges, i int) (rest sheaf.Ranges, dropped sheaf.Range) {
	none := sheaf.Range{First: 0, Last: -1}
	pos := slices.IndexFunc(r, func(x sheaf.Range) bool { return i >= x.First && i <= x.Last })
	if pos < 0 {
		return r, none
	}
	x := r[pos]
	switch {
	case x.First == x.Last:
		return slices.Delete(r, pos, pos+1), none
	case i == x.First:
		r[pos].First++
	case i == x.Last:
		r[pos].Last--
	default:
		r[pos].Last = i - 1
		if len(r) >= MaxErrorRanges {
			return r, sheaf.Range{First: i + 1, Last: x.Last}
		}
		return slices.Insert(r, pos+1, sheaf.Range{First: i + 1, Last: x.Last}), none
	}
	return r, none
}
