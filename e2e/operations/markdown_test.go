package operations

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// block is a fenced block of a page.
type block struct {
	page    string // the name of the page's file
	section string // the heading above it
	line    int    // in the file
	kind    string // the type after the opening fence
	file    string // the file name in the paragraph before, as in "this is `words.hcl`"
	text    string
	end     int // the line of the closing fence
}

// follows reports whether only an empty line is between two blocks.
func (b block) follows(previous block) bool {
	return b.line == previous.end+2
}

const examplesDir = "../../examples/"

// pages returns all documentation for users and contributors.
func (e edition) pages(t testing.TB) (files []string) {
	t.Helper()
	for _, pattern := range []string{"../../*.md", "../../docs/*.md", examplesDir + "*/README.md"} {
		found, err := filepath.Glob(e.path(pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range found {
			file, err := filepath.Rel(e.dir, path)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
	}
	if len(files) < 15 {
		t.Fatalf("got pages %v, want at least 15", files)
	}
	return files
}

// blockKinds are the permitted types of blocks. All but text are run, so nothing runnable may be marked as text.
var blockKinds = []string{"sh", "hcl", "json", "yaml", "python", "text"}

var (
	fileMention = regexp.MustCompile("`([a-z0-9-]+\\.(?:hcl|json|yaml|py)|Snakefile)`")
	commandLine = regexp.MustCompile(`(?m)^\s*[$#>]?\s*(agent|make|go|curl|git|apt|systemctl|sudo|export) `)
)

// readPage returns a page's blocks in order, and its headings.
func readPage(t testing.TB, file string) (blocks []block, headings []string) {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	blocks, headings, problems := parsePage(file, string(content))
	if len(problems) > 0 {
		t.Fatal(strings.Join(problems, "\n"))
	}
	return blocks, headings
}

// parsePage parses a page, and reports text that looks like an example but is not in a runnable block.
func parsePage(file, content string) (blocks []block, headings, problems []string) {
	problem := func(line int, subject string) {
		problems = append(problems, fmt.Sprintf("%s:%d: %s", file, line, subject))
	}
	var open *block
	section, paragraph, before := "", "", ""
	for i, line := range strings.Split(content, "\n") {
		fence, isFence := strings.CutPrefix(line, "```")
		switch {
		case open != nil && isFence:
			open.end = i + 1
			blocks, open, paragraph = append(blocks, *open), nil, ""
		case open != nil:
			open.text += line + "\n"
		case isFence:
			open = &block{page: filepath.Base(file), section: section, line: i + 1, kind: fence}
			if names := fileMention.FindAllStringSubmatch(paragraph, -1); names != nil {
				open.file = names[len(names)-1][1]
			}
			if !slices.Contains(blockKinds, fence) {
				problem(i+1, fmt.Sprintf("a block is called %q, and must be one of %q", fence, blockKinds))
			}
		case strings.HasPrefix(line, "#"):
			section = strings.TrimSpace(strings.TrimLeft(line, "#"))
			headings = append(headings, section)
		case strings.HasPrefix(strings.TrimSpace(line), "```"), before == "" && strings.HasPrefix(line, "    "):
			problem(i+1, "write a block between fences at the beginning of lines, with its kind")
		case line != "" && before == "" && i > 0:
			paragraph = line
		default:
			paragraph += " " + line
		}
		before = line
	}
	if open != nil {
		problem(open.line, "the block does not end")
	}
	for _, b := range blocks {
		if b.kind == "text" && commandLine.MatchString(b.text) {
			problem(b.line, "this is no text but commands")
		}
	}
	return blocks, headings, problems
}

// TestParsePage: text that looks like an example is run, or the page fails the test.
func TestParsePage(t *testing.T) {
	for content, problem := range map[string]string{
		"# A\n\nThis is `a.hcl`:\n\n```hcl\na = 1\n```\n": "",
		"Say:\n\n```\nagent dev\n```\n":                   `is called ""`,
		"Say:\n\n```console\nagent dev\n```\n":            `is called "console"`,
		"Say:\n\n```text\n$ agent dev\n```\n":             "commands",
		"Say:\n\n```text\nmake test\n```\n":               "commands",
		"Say:\n\n    agent dev\n":                         "between fences",
		"- Say:\n\n  ```sh\n  agent dev\n  ```\n":         "between fences",
		"Say:\n\n```sh\nagent dev\n":                      "does not end",
	} {
		blocks, headings, problems := parsePage("a.md", content)
		if got := strings.Join(problems, "\n"); problem == "" && got != "" || !strings.Contains(got, problem) {
			t.Errorf("page\n%s\ngot problems %q, want %q", content, got, problem)
		}
		if problem == "" && (len(blocks) != 1 || blocks[0] != (block{"a.md", "A", 5, "hcl", "a.hcl", "a = 1\n", 7}) || len(headings) != 1) {
			t.Errorf("got %+v, want one block of HCL named a.hcl", blocks)
		}
	}
}

// isGuide reports whether the index of the manual lists a page among the guides.
func isGuide(t *testing.T, file string) bool {
	_, guides, _ := strings.Cut(harness.ReadFile(t, "../../docs/README.md"), "\n## Guides")
	guides, _, _ = strings.Cut(guides, "\n## ")
	return strings.Contains(file, "/docs/") && strings.Contains(guides, "]("+filepath.Base(file)+")")
}

// TestExamplesAreAsTyped: what only a test needs belongs in its setup.
func TestExamplesAreAsTyped(t *testing.T) {
	scaffolding := regexp.MustCompile(`> */dev/null|& *sleep |(?m)^sleep |until .*; do sleep`)
	for _, file := range current.pages(t) {
		blocks, _ := readPage(t, file)
		for _, b := range blocks {
			if found := scaffolding.FindString(b.text); b.kind == "sh" && found != "" {
				t.Errorf("%s:%d: got %q, want only what a user would type", file, b.line, found)
			}
		}
	}
}

// TestGuidesBeginWithExamples: the first section of a guide that has any blocks has an example with its output.
func TestGuidesBeginWithExamples(t *testing.T) {
	for _, file := range current.pages(t) {
		if !isGuide(t, file) || machineName(file) == "troubleshooting" { // a table of messages
			continue
		}
		blocks, _ := readPage(t, file)
		output := slices.IndexFunc(blocks, func(b block) bool { return b.kind == "text" })
		if output < 1 || blocks[output].section != blocks[0].section || !blocks[output].follows(blocks[output-1]) {
			t.Errorf("%s does not begin with an example and its output", file)
		}
	}
}
