package uptodate

import (
	"cmp"
	"fmt"
	"io"
	"os"

	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/runpath"
	"github.com/sheaf-run/agent/command/run/stamp"
	"github.com/sheaf-run/agent/internal/deps"
)

// The directories of a mentionCheck, as its bits.
const (
	dirMention deps.Mentions = 1 << iota
	homeMention
)

// mentionCheck finds the results that spell out the former directory or home.
type mentionCheck struct {
	earlier *Earlier
	former  deps.Place // without the directories that are the same
	finder  *deps.MentionFinder
	inInput deps.Mentions // those that still exist, so that an input may lead a task there
	stdout  *os.File      // may be nil
	sets    map[deps.SetID]string
}

func newMentionCheck(e *Earlier, from, to deps.Place) *mentionCheck {
	c := &mentionCheck{earlier: e, sets: map[deps.SetID]string{}}
	if from.Dir != to.Dir {
		c.former.Dir = from.Dir
	}
	if from.Home != to.Home {
		c.former.Home = from.Home
	}
	for i, dir := range []string{c.former.Dir, c.former.Home} {
		if runpath.IsDir(dir) && runpath.RealPath(dir) == dir { // a link that leads here reaches the right files
			c.inInput |= 1 << i
		}
	}
	c.finder = deps.NewMentionFinder(c.former.Dir, c.former.Home)
	c.stdout, _ = e.history.OpenStdout(e.draft) // without it, the items that printed run again
	return c
}

func (c *mentionCheck) close() {
	if c.stdout != nil {
		_ = c.stdout.Close() // only read
	}
}

func (c *mentionCheck) isNeeded() bool { return c.former != deps.Place{} }

func (c *mentionCheck) inspector() deps.Inspector {
	if !c.isNeeded() {
		return nil
	}
	return c.finder.Inspect
}

// describe returns the reason for some mentions in a subject, or "".
func (c *mentionCheck) describe(found deps.Mentions, subject string) string {
	switch {
	case found&dirMention != 0 && c.former.Dir != "":
		return fmt.Sprintf("%s mentions the former directory %q", subject, c.former.Dir)
	case found&homeMention != 0 && c.former.Home != "":
		return fmt.Sprintf("%s mentions the former home %q", subject, c.former.Home)
	}
	return ""
}

// inFile searches a file or a link for some directories.
func (c *mentionCheck) inFile(path string, mayBeLink bool, wanted deps.Mentions) (reason string) {
	if wanted == 0 {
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
func (c *mentionCheck) find(s *journal.Success, t *deps.Trace, move *deps.Move) (reason string) {
	if !c.isNeeded() {
		return ""
	}
	if s.Stdout.Size > 0 && c.stdout != nil {
		reason = c.describe(c.finder.InReader(io.NewSectionReader(c.stdout, s.Stdout.Offset, s.Stdout.Size), s.Stdout.Size), "stdout")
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
	return cmp.Or(reason, c.inItems(s))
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
func (c *mentionCheck) inItems(s *journal.Success) (reason string) {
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
func noteMentions(s *journal.Success, scope *deps.Scope, paths []string) {
	finder := deps.NewMentionFinder(scope.Dir, scope.Home)
	for _, path := range paths {
		found := finder.InFile(path)
		s.MentionsDir, s.MentionsHome = s.MentionsDir || found&dirMention != 0, s.MentionsHome || found&homeMention != 0
	}
}
