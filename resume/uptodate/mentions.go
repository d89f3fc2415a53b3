package uptodate

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// The bits of the spellings of a directory, and of a home. Those of the directory that begin at the home matter only in inputs.
const (
	dirMention       deps.Mentions = 0b11
	homeMention      deps.Mentions = 0b1100
	belowHomeMention deps.Mentions = 0b1110000
)

// spellings returns the ways to write the directories of a place, in the order of those bits.
func spellings(p journal.Place) []string {
	list := []string{p.Dir, p.Spelled.Dir, p.Home, strings.TrimSuffix(p.Spelled.Home, "/"), "", "", ""}
	if len(p.Home) > 1 && p.Dir != p.Home && subpath.Within(p.Dir, p.Home) {
		for i, home := range []string{"~", "$HOME", "${HOME}"} {
			list[4+i] = home + p.Dir[len(p.Home):]
		}
	}
	for i := 1; i < len(list); i += 2 {
		if list[i] == list[i-1] { // it would be searched twice
			list[i] = ""
		}
	}
	return list
}

// mentionCheck finds the results that spell out the former directory or home.
type mentionCheck struct {
	earlier *Earlier
	former  []string // the spellings that no longer lead to their directory; the others are ""
	finder  *deps.MentionFinder
	inInput deps.Mentions // those that lead to another, so that an input may lead a task there
	stdout  *os.File      // may be nil
	sets    map[deps.SetID]string
	common  string // the reason of all results
}

func newMentionCheck(e *Earlier, from, to journal.Place) *mentionCheck {
	c := &mentionCheck{earlier: e, former: spellings(from), sets: map[deps.SetID]string{}}
	for i, spelling := range c.former {
		bit, path, former, present := deps.Mentions(1)<<i, spelling, from.Dir, to.Dir
		if bit&homeMention != 0 {
			former, present = from.Home, to.Home
		} else if bit&belowHomeMention != 0 && spelling != "" {
			path = to.Home + from.Dir[len(from.Home):]
		}
		switch {
		case former == present, spelling == "", runpath.RealPath(path) == present:
			c.former[i] = ""
		case runpath.IsDir(path):
			c.inInput |= bit
		}
	}
	c.finder = deps.NewMentionFinder(c.former...)
	c.stdout, _ = e.history.OpenStdout(e.draft) // without it, the items that printed run again
	variables := e.opts.Command.Env
	if e.opts.Command.Inherits {
		variables = append(os.Environ(), variables...)
	}
	for _, assignment := range variables {
		if name, value, _ := strings.Cut(assignment, "="); !envvar.IsLogin(name) {
			c.common = cmp.Or(c.common, c.describe(c.finder.InReader(strings.NewReader(value), int64(len(value)))&c.inInput&dirMention,
				"$"+name))
		}
	}
	return c
}

func (c *mentionCheck) close() {
	if c.stdout != nil {
		_ = c.stdout.Close() // only read
	}
}

func (c *mentionCheck) isNeeded() bool { return strings.Join(c.former, "") != "" }

func (c *mentionCheck) inspector() deps.Inspector {
	if !c.isNeeded() {
		return nil
	}
	return c.finder.Inspect
}

// describe returns the reason for some mentions in a subject, or "".
func (c *mentionCheck) describe(found deps.Mentions, subject string) string {
	for i, spelling := range c.former {
		if found&(1<<i) != 0 && spelling != "" {
			return fmt.Sprintf("%s mentions the former directory %q", subject, spelling)
		}
	}
	return ""
}

// inFile searches a file or a link for some directories. A record of -portable names its directory, but is valid anywhere.
func (c *mentionCheck) inFile(path string, mayBeLink bool, wanted deps.Mentions) (reason string) {
	if wanted == 0 || filepath.Base(filepath.Dir(path)) == workdir.StateDir {
		return ""
	}
	found := c.finder.InFile(path)
	if mayBeLink {
		found |= c.finder.InLink(path)
	}
	if found&wanted == 0 {
		return ""
	}
	return c.describe(found&wanted, fmt.Sprintf("%q", path))
}

// find returns why a success has to run again here, or "". Its trace t, which may be nil, is not translated yet.
func (c *mentionCheck) find(s *journal.TaskRecord, t *deps.Trace, move *deps.Move) (reason string) {
	if !c.isNeeded() {
		return ""
	}
	if s.Stdout.Size > 0 && c.stdout != nil {
		reason = c.describe(c.finder.InReader(io.NewSectionReader(c.stdout, s.Stdout.Offset, s.Stdout.Size),
			s.Stdout.Size)&^belowHomeMention,
			"stdout")
	}
	if s.MentionsDir {
		reason = cmp.Or(reason, c.describe(dirMention, "an output"))
	}
	if s.MentionsHome {
		reason = cmp.Or(reason, c.describe(homeMention, "an output"))
	}
	for _, name := range c.earlier.localOutputs(s) {
		reason = cmp.Or(reason, c.inFile(c.earlier.paths.OutputPath(name), true, dirMention|homeMention))
	}
	if t != nil {
		reason = cmp.Or(reason, c.inAccesses(t.Accesses, move))
		for _, id := range t.Shared {
			if _, known := c.sets[id]; !known {
				c.sets[id] = c.inAccesses(c.earlier.history.Sets[id], move)
			}
			reason = cmp.Or(reason, c.sets[id])
		}
	}
	return cmp.Or(reason, c.common, c.inItems(s))
}

func (c *mentionCheck) inAccesses(list []deps.Access, move *deps.Move) (reason string) {
	scope := c.earlier.paths.Scope
	for _, a := range list {
		wanted, isLink := c.inInput, a.Stamp.Kind == deps.Link
		if a.IsWritten() {
			wanted = dirMention | homeMention
		} else if a.Use&(deps.Opened|deps.Executed) == 0 && !isLink {
			continue
		}
		if wanted == 0 || !a.Stamp.Kind.IsFile() && !isLink {
			continue
		}
		path := move.Existing(a.Path)[0]
		isResult := !a.IsWritten() || a.Use&(deps.Appended|deps.Shared) == 0 && !scope.IsHidden(path)
		if !isResult || !scope.Counts(path, a.Use&deps.InEnvironment) {
			continue
		}
		if reason = c.inFile(path, isLink, wanted); reason != "" {
			return reason
		}
	}
	return ""
}

// inItems searches the files of items, which are cut from traces.
func (c *mentionCheck) inItems(s *journal.TaskRecord) (reason string) {
	for i := 0; c.inInput != 0 && c.earlier.history.Files && i < len(s.Members); i++ {
		name := s.Members[i].Name
		if c.finder.Knows(name) {
			reason = cmp.Or(reason, c.inFile(name, false, c.inInput))
			continue
		}
		for _, f := range stamp.Stat([]string{name}, true).Files {
			reason = cmp.Or(reason, c.inFile(f.Path, false, c.inInput))
		}
	}
	return reason
}

// noteMentions notes whether the files of a success, which are on their way to a bucket, spell out the directories of this run.
func noteMentions(s *journal.TaskRecord, here journal.Place, paths []string) {
	if len(paths) == 0 {
		return
	}
	finder := deps.NewMentionFinder(spellings(here)...)
	for _, path := range paths {
		found := finder.InFile(path)
		s.MentionsDir, s.MentionsHome = s.MentionsDir || found&dirMention != 0, s.MentionsHome || found&homeMention != 0
	}
}
