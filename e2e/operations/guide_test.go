package operations

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// These are the pages whose commands belong to several machines.
const (
	guideFile   = "../../docs/operations.md"
	regionsFile = "../../docs/regions.md"
	ownCAFile   = "../../docs/own-ca.md"
)

// guideBlock is a block of commands in the guide.
type guideBlock struct {
	block
	target string // such as "every server"
	output string // as the page shows it, if it does
}

// readGuide returns a guide's commands in order.
func readGuide(t testing.TB, file string) (tasks []guideBlock) {
	t.Helper()
	blocks, _ := readPage(t, file)
	for i, b := range blocks {
		if b.kind == "text" && i > 0 && b.follows(blocks[i-1]) {
			tasks[len(tasks)-1].output = b.text
			continue
		}
		first, _, _ := strings.Cut(b.text, "\n")
		where, ok := strings.CutPrefix(first, "# on ")
		if b.kind != "sh" || !ok {
			t.Fatalf("%s:%d: want commands that begin with `# on …`", file, b.line)
		}
		tasks = append(tasks, guideBlock{block: b, target: where})
	}
	if len(tasks) == 0 {
		t.Fatalf("%s has no commands", file)
	}
	return tasks
}

// desk is the reader's own machine.
const desk = "desk"

// machines returns the machines on which the commands run. The reader's notes record which servers and clients exist at the moment.
func (k guideBlock) machines(s *site) (names []string) {
	s.t.Helper()
	role, every := strings.CutPrefix(k.target, "every ")
	switch {
	case k.target == "your own machine":
		return []string{desk}
	case every && (role == "server" || role == "client"):
		for line := range strings.Lines(s.read(desk + "/root/cluster/machines")) {
			if f := strings.Fields(line); f[0] == role {
				names = append(names, f[1])
			}
		}
	case !every:
		names = strings.Split(k.target, " and ")
	}
	if len(names) == 0 {
		s.t.Fatalf("%s:%d: unknown target `# on %s`", k.page, k.line, k.target)
	}
	if i := slices.IndexFunc(names, func(n string) bool { return !exists(s.path(n)) }); i >= 0 {
		s.t.Fatalf("%s:%d: there is no machine %q", k.page, k.line, names[i])
	}
	return names
}

// step adds to a section of a guide: the event before it, and the checks after it.
type step struct {
	before, after func(*site)
	waits         map[string]string // as in a pageSetup
}

// followGuide runs the commands of a guide in order, with the steps of their sections. It leaves out some sections.
func followGuide(s *site, file string, steps map[string]step, skipped ...string) {
	s.t.Helper()
	tasks := readGuide(s.t, file)
	followBlocks(s, slices.DeleteFunc(tasks, func(k guideBlock) bool { return slices.Contains(skipped, k.section) }), steps)
}

// followSections is followGuide for only the sections that have steps.
func followSections(s *site, file string, steps map[string]step) {
	s.t.Helper()
	tasks := readGuide(s.t, file)
	followBlocks(s, slices.DeleteFunc(tasks, func(k guideBlock) bool {
		_, ok := steps[k.section]
		return !ok
	}), steps)
}

func followBlocks(s *site, tasks []guideBlock, steps map[string]step) {
	s.t.Helper()
	for section := range steps {
		if !slices.ContainsFunc(tasks, func(k guideBlock) bool { return k.section == section }) {
			s.t.Fatalf("got no commands in the section %q, which the test checks", section)
		}
	}
	for i, k := range tasks {
		start := time.Now()
		if i == 0 || tasks[i-1].section != k.section {
			if before := steps[k.section].before; before != nil {
				before(s)
			}
		}
		for start, wait := range steps[k.section].waits {
			k.text = strings.ReplaceAll(k.text, "\n"+start, "\n{ "+wait+"\n} > /dev/null 2>&1\n"+start)
		}
		k.run(s)
		if i == len(tasks)-1 || tasks[i+1].section != k.section {
			if after := steps[k.section].after; after != nil {
				after(s)
			}
		}
		s.t.Logf("%q took %s", k.section, time.Since(start).Round(time.Millisecond))
	}
}

// run runs the commands on their machines.
func (k guideBlock) run(s *site) {
	s.t.Helper()
	for _, name := range k.machines(s) {
		out, err := s.output(name, s.fillTokens(k.text))
		s.noteTokens(out)
		if err != nil {
			s.t.Fatalf("%s:%d, %q, on %s: %v\n%s\n--- printed\n%s", k.page, k.line, k.section, name, err, k.text, out)
		}
		if k.output != "" && !matchesOutput(k.output, out) {
			s.t.Errorf("%s:%d: the page shows\n%s\nbut the commands printed\n%s", k.page, k.line, k.output, out)
		}
		s.t.Logf("%s:%d on %s\n%s", k.page, k.line, name, strings.TrimSpace(out))
	}
}
