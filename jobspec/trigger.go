package jobspec

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// maxSettle is the longest time that data must stay the same: a start waits at most ten times as long.
const maxSettle = 24 * time.Hour

// trigger reads the trigger block.
func (b *block) trigger(t *sheaf.Trigger) {
	b.stringListArg("on_change", &t.OnChange)
	b.durationArg("poll", &t.Poll)
	b.durationArg("settle", &t.Settle)
	b.stringArg("when", &t.When)
	b.reportUnknown()
}

func (c *checker) trigger(t *sheaf.Trigger, inputs []sheaf.Input) {
	var names []string
	for _, in := range inputs {
		names = append(names, in.Name)
	}
	if len(t.OnChange) == 0 {
		c.fail("trigger.on_change", "on_change names no input", "1 or more", `write on_change = ["INPUT"]`)
	}
	for i, n := range t.OnChange {
		path := fmt.Sprintf("trigger.on_change[%d]", i)
		switch {
		case !slices.Contains(names, n):
			c.fail(path, fmt.Sprintf("there is no input %s", quoted(n)), "", didYouMean(n, names))
		case slices.Contains(t.OnChange[:i], n):
			c.fail(path, fmt.Sprintf("on_change names input %s twice", quoted(n)), "", "leave one of them out")
		}
	}
	c.duration("trigger.poll", "poll", t.Poll, time.Second, MaxDelay)
	c.duration("trigger.settle", "settle", t.Settle, 0, maxSettle)
	if t.When == "" {
		return
	}
	c.noNUL("trigger.when", "when", t.When)
	if !fs.ValidPath(t.When) || t.When == "." || strings.ContainsAny(t.When, "*?[") || strings.Contains(t.When, "${") {
		c.fail("trigger.when", fmt.Sprintf("when %s is not the plain path of a file within the input", quoted(t.When)), "",
			`write when = "_SUCCESS"`)
	}
	results := 0
	for _, in := range inputs {
		if _, _, result := sheaf.CutResult(in.Source); result && slices.Contains(t.OnChange, in.Name) {
			results++
		}
	}
	if results > 0 && results == len(t.OnChange) {
		c.fail("trigger.when", "when has no effect: results of other jobs start a run only when they are complete", "", "leave when out")
	}
}

func (w *writer) trigger(t *sheaf.Trigger) {
	w.open("trigger", "")
	w.stringListArg("on_change", t.OnChange)
	w.durationArg("poll", t.Poll, defaultPoll)
	w.durationArg("settle", t.Settle, 0)
	w.stringArg("when", t.When, "")
	w.close()
}
