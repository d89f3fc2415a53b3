package operations

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// lastRelease is the commit of 0.10.0.
const lastRelease = "7bd51e0037379d45a427ada09de225393725d9a7"

// breakingChange is an example of the last release that no longer works as written.
type breakingChange struct {
	page        string // as pageName returns it
	text        string // a part of the example, which no other example of the page has
	replacement string // what the upgrade step makes of that part
	step        string // a phrase of the upgrade step, in the first section of the changelog
	// failsLast is set if only the last line fails. The others have changed files, so they are not repeated.
	failsLast bool
}

const keptStep = "All files that Sheaf moves aside now go to"

// breakingChanges lists every example of the last release that may fail. It must fail, and work with its replacement.
var breakingChanges = []breakingChange{
	{page: "upgrading.md", text: "max_level = 21", replacement: "max_level = 24", step: "Remove a `max_level` below 24, or set it to 24"},
	{page: "resume-reference.md", text: ".sheaf-replaced-originals-*/albums", replacement: ".sheaf-kept-files/*/albums", step: keptStep,
		failsLast: true},
	{page: "resume-reference.md", text: "filed/.sheaf-replaced-*", replacement: "filed/.sheaf-kept-files/*", step: keptStep,
		failsLast: true},
}

// TestManualOfLastRelease: the examples of the last release's manual work with this binary, unless the changelog has an upgrade step.
// It leaves a page to TestPages if today's manual has one with the same examples and the same setup.
func TestManualOfLastRelease(t *testing.T) {
	needs.Require(t, needs.CheckHistory(lastRelease))
	release := readEdition(t, checkOut(t, lastRelease))
	checkUpgradeSteps(t, release)
	checkPagesWithOwnTests(t, release)

	tested := map[string]bool{}
	for _, file := range current.readerPages(t) {
		tested[newUserReader(t, current, file).fingerprint(t)] = true
	}
	open := func(t *testing.T, file string) *reader {
		r := newUserReader(t, release, file)
		r.expectChanges(pageName(file))
		return r
	}
	files := slices.DeleteFunc(release.readerPages(t), func(file string) bool {
		if filepath.Dir(file) == "../.." && filepath.Base(file) != "README.md" { // for contributors
			return true
		}
		r := open(t, file)
		return len(r.blocks) == 0 || len(r.changes) == 0 && tested[r.fingerprint(t)]
	})
	if len(files) > 0 {
		followPages(t, files, open)
	}
}

// checkUpgradeSteps checks that each breaking change names one example of a release, and has its step in the changelog.
func checkUpgradeSteps(t *testing.T, release edition) {
	_, steps, _ := strings.Cut(harness.ReadFile(t, "../../CHANGELOG.md"), "\n## ")
	steps, _, _ = strings.Cut(steps, "\n## ")
	steps = strings.Join(strings.Fields(steps), " ")
	for _, c := range breakingChanges {
		if c.step == "" || !strings.Contains(steps, c.step) {
			t.Errorf("%s, %q: got no phrase %q in the first section of CHANGELOG.md, want an upgrade step", c.page, c.text, c.step)
		}
		examples := 0
		for _, file := range release.pages(t) {
			blocks, _ := readPage(t, release.path(file))
			for _, b := range blocks {
				if c.matches(pageName(file), b) {
					examples++
				}
			}
		}
		if examples != 1 {
			t.Errorf("%s: got %d examples with %q in the last release, want 1", c.page, examples, c.text)
		}
	}
}

func (c breakingChange) matches(page string, b block) bool {
	return c.page == page && strings.Contains(b.text, c.text)
}

// checkPagesWithOwnTests covers the pages that no reader can follow, because their setups are programs. Their tests run only today's
// pages, so each example of the release must still be in the manual: unchanged, or with the replacement of its breaking change.
func checkPagesWithOwnTests(t *testing.T, release edition) {
	tested := map[[2]string]bool{}
	for _, file := range current.pages(t) {
		blocks, _ := readPage(t, file)
		for _, b := range blocks {
			tested[[2]string{b.kind, b.text}] = true
			tested[[2]string{b.kind, strings.ReplaceAll(b.text, "job run -on local -resume", "run")}] = true // see TestSamplesExample
		}
	}
	for _, file := range release.pages(t) {
		if !hasOwnTest(file) {
			continue
		}
		blocks, _ := readPage(t, release.path(file))
		for _, b := range blocks {
			want := b.text
			for _, c := range breakingChanges {
				if !c.matches(pageName(file), b) {
					continue
				}
				if tested[[2]string{b.kind, b.text}] {
					t.Errorf("%s:%d: got %q in today's manual too, want it removed from breakingChanges", b.page, b.line, c.text)
				}
				want = strings.ReplaceAll(want, c.text, c.replacement)
			}
			if b.kind != "text" && !tested[[2]string{b.kind, want}] {
				t.Errorf("%s:%d: got no test for this example of the last release, want it in today's manual:\n%s", b.page, b.line, want)
			}
		}
	}
}

// newUserReader is newReader without the commands for a checkout, which do not use this binary.
func newUserReader(t testing.TB, e edition, file string) *reader {
	t.Helper()
	r := newReader(t, e, file)
	r.blocks = slices.DeleteFunc(r.blocks, block.needsCheckout)
	return r
}

// expectChanges gives the reader the breaking changes of its page. A listed configuration runs even if the page shows it as text.
func (r *reader) expectChanges(page string) {
	for _, c := range breakingChanges {
		for i, b := range r.blocks {
			if !c.matches(page, b) {
				continue
			}
			r.changes = append(r.changes, c)
			if b.kind == "text" && !r.showsOutput(i) && len(topLevelNames(b.text)) > 0 {
				r.blocks[i].kind = "hcl"
			}
		}
	}
}

// applyChanges checks that a block with a breaking change fails as written, and then takes the upgrade step.
func (r *reader) applyChanges(i int) {
	for _, c := range r.changes {
		b := r.blocks[i]
		if !strings.Contains(b.text, c.text) {
			continue
		}
		err := r.follow(i)
		if err == nil && b.file != "" { // writing a file cannot fail, only using it
			err = r.followUntilError(i + 1)
		}
		if err == nil {
			r.s.t.Fatalf("%s:%d: got no error with %q, want one, or the example removed from breakingChanges", b.page, b.line, c.text)
		}
		r.s.t.Logf("%s:%d needs its upgrade step: %v", b.page, b.line, err)
		if c.failsLast {
			b.text = b.text[strings.LastIndexByte(strings.TrimSpace(b.text), '\n')+1:]
		}
		r.blocks[i].text = strings.ReplaceAll(b.text, c.text, c.replacement)
	}
}

// followUntilError follows the rest of the section of the block before i, and returns the first error.
func (r *reader) followUntilError(i int) error {
	for section := r.blocks[i-1].section; i < len(r.blocks) && r.blocks[i].section == section; i++ {
		if err := r.follow(i); err != nil {
			return err
		}
	}
	return nil
}

// fingerprint describes everything that the reader does and gets. It leaves out the page's name, its headings and its prose.
func (r *reader) fingerprint(t testing.TB) string {
	t.Helper()
	var out strings.Builder
	add := func(values ...any) { fmt.Fprintf(&out, "%#v\n", values) }
	add(r.script, r.agent, r.config, r.waits, r.swap, r.lookup)
	for i, b := range r.blocks {
		if i == 0 || r.blocks[i-1].section != b.section {
			if commands := r.before[b.section]; commands != "" {
				add(commands)
			}
		}
		if b.kind == "sh" || r.showsOutput(i) {
			add(b.kind, b.text)
		} else if b.kind != "text" {
			add(b.kind, b.text, b.file)
		}
		if i == len(r.blocks)-1 || r.blocks[i+1].section != b.section {
			if commands := r.after[b.section]; commands != "" {
				add(commands)
			}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(r.files)) {
		add(path, harness.ReadFile(t, r.files[path]))
	}
	for _, path := range slices.Sorted(maps.Keys(r.programs)) {
		p := r.programs[path]
		add(path, p.goos, p.goarch, harness.ReadFile(t, p.pkg, "main.go"))
	}
	if r.project != "" {
		err := fs.WalkDir(os.DirFS(r.project), ".", func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() && path != "README.md" {
				add(path, harness.ReadFile(t, r.project, path))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return out.String()
}
