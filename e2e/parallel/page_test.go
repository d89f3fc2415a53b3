package parallel

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// row is a row of a table: two commands for the same purpose.
type row struct {
	purpose      string
	theirs, ours string
}

var (
	code = regexp.MustCompile("^`([^`]+)`$")
	cell = regexp.MustCompile(`(?:[^|\\]|\\.)+`)
)

// readRows returns the rows of a page's tables whose last two cells are commands.
func readRows(t *testing.T, page string) (rows []row) {
	t.Helper()
	content, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(content)) {
		cells := cell.FindAllString(strings.TrimSpace(line), -1)
		if !strings.HasPrefix(line, "|") || len(cells) != 3 {
			continue
		}
		theirs, ours := code.FindStringSubmatch(strings.TrimSpace(cells[1])), code.FindStringSubmatch(strings.TrimSpace(cells[2]))
		if theirs != nil && ours != nil && strings.Contains(ours[1], "agent run ") {
			rows = append(rows, row{strings.TrimSpace(cells[0]), unescape(theirs[1]), unescape(ours[1])})
		}
	}
	return rows
}

// unescape returns the code of a cell, in which a | is written as \|.
func unescape(code string) string { return strings.ReplaceAll(code, `\|`, "|") }
