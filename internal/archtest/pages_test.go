package archtest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxColumns is how wide prose in the manual may be. Markdown wants tables and commands in one line.
const maxColumns = 120

var (
	code   = regexp.MustCompile("`[^`]*`")
	link   = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	unsaid = regexp.MustCompile(`[^\p{L}\p{N}_\- ]`) // left out of a heading's anchor
)

// prose gives the lines of a page, those of its examples empty.
func prose(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	example := false
	for i, line := range lines {
		fence := strings.HasPrefix(line, "```")
		if fence || example {
			lines[i] = ""
		}
		example = example != fence
	}
	return lines
}

// anchors are what links to headings of a page end in, as GitHub makes them.
func anchors(lines []string) map[string]bool {
	found := map[string]bool{"": true}
	for _, line := range lines {
		if !strings.HasPrefix(line, "#") {
			continue
		}
		name := strings.ToLower(strings.TrimSpace(strings.TrimLeft(line, "#")))
		name = strings.ReplaceAll(unsaid.ReplaceAllString(name, ""), " ", "-")
		anchor := name
		for n := 1; found[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", name, n)
		}
		found[anchor] = true
	}
	return found
}

// TestLinksLeadSomewhere: links in documents name files and headings that exist.
func TestLinksLeadSomewhere(t *testing.T) {
	root, files := tracked(t)
	links := 0
	for _, f := range files {
		if !strings.HasSuffix(f, ".md") {
			continue
		}
		for i, line := range prose(t, filepath.Join(root, f)) {
			for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(line, "``"), -1) {
				path, anchor, _ := strings.Cut(m[1], "#")
				if strings.Contains(path, "://") {
					continue
				}
				links++
				target := filepath.Join(root, f)
				if path != "" {
					target = filepath.Join(filepath.Dir(target), path)
				}
				if _, err := os.Stat(target); err != nil {
					t.Errorf("%s:%d: %s: there is no such file", f, i+1, m[1])
				} else if anchor != "" && !anchors(prose(t, target))[anchor] {
					t.Errorf("%s:%d: %s: there is no such heading", f, i+1, m[1])
				}
			}
		}
	}
	if links < 100 {
		t.Errorf("only %d links were found", links)
	}
}

// TestMessagesLeadSomewhere: the pages that messages, help texts and packaged files name exist, with their headings.
func TestMessagesLeadSomewhere(t *testing.T) {
	root, files := tracked(t)
	mention := regexp.MustCompile(`(?:^|[^/]|\./)\bdocs/([A-Za-z-]+\.md)(?:#([a-z0-9-]+))?`)
	for _, f := range files {
		text, err := os.ReadFile(filepath.Join(root, f))
		if err != nil || strings.HasSuffix(f, "_test.go") || strings.Contains(f, "testdata/") {
			continue
		}
		for _, m := range mention.FindAllStringSubmatch(string(text), -1) {
			page := filepath.Join(root, "docs", m[1])
			if _, err := os.Stat(page); err != nil || !anchors(prose(t, page))[m[2]] {
				t.Errorf("%s: got %s, want a page and a heading that exist", f, m[0])
			}
		}
	}
}

// TestManualFitsTheScreen keeps prose of the manual narrow.
func TestManualFitsTheScreen(t *testing.T) {
	root, files := tracked(t)
	for _, f := range files {
		if f != "README.md" && (filepath.Dir(f) != "docs" || !strings.HasSuffix(f, ".md")) {
			continue
		}
		for i, line := range prose(t, filepath.Join(root, f)) {
			if n := utf8.RuneCountInString(line); n > maxColumns && !strings.HasPrefix(line, "|") {
				t.Errorf("%s:%d has %d columns: wrap it at %d", f, i+1, n, maxColumns)
			}
		}
	}
}

func TestIndexHasEveryPage(t *testing.T) {
	root, files := tracked(t)
	index := strings.Join(prose(t, filepath.Join(root, "docs/README.md")), "\n")
	for _, f := range files {
		page, isInManual := strings.CutPrefix(f, "docs/")
		if isInManual && strings.HasSuffix(page, ".md") && page != "README.md" && !strings.Contains(index, "]("+page+")") {
			t.Errorf("got no link to %s in docs/README.md, want one", page)
		}
	}
}
