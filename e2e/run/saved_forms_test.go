package run

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// savedForm is one way in which a person or a program saves a text.
type savedForm struct {
	lineEnd    string
	encoding   string // "", "UTF-8 with a mark" or "UTF-16"
	blankLines bool
	unended    bool   // the last line has no line end
	preamble   string // of a table: the line above its column names
	gzip       bool
}

// savedForms returns forms in which each value of each property occurs.
func savedForms(random *rand.Rand) []savedForm {
	const count = 12
	pick := func(choices int) []int {
		picks := random.Perm(count)
		for i := range picks {
			picks[i] %= choices
		}
		return picks
	}
	ends, encodings, preambles, blank, unended, gzip := pick(4), pick(3), pick(3), pick(2), pick(2), pick(2)
	forms := make([]savedForm, count)
	for i := range forms {
		forms[i] = savedForm{
			lineEnd:    []string{"\n", "\r\n", "\r", "\r\r\n"}[ends[i]],
			encoding:   []string{"", "UTF-8 with a mark", "UTF-16"}[encodings[i]],
			preamble:   []string{"", "sep=,", "# exported today"}[preambles[i]],
			blankLines: blank[i] == 1, unended: unended[i] == 1, gzip: gzip[i] == 1,
		}
	}
	return forms
}

// save returns a script that writes lines to a file.
func (f savedForm) save(t *testing.T, random *rand.Rand, name string, lines []string) string {
	var text string
	for i, line := range lines {
		if f.blankLines && i > 1 && random.IntN(4) == 0 {
			text += f.lineEnd
		}
		text += line + f.lineEnd
	}
	if f.unended {
		text = strings.TrimSuffix(text, f.lineEnd)
	}
	switch f.encoding {
	case "UTF-8 with a mark":
		text = "\ufeff" + text
	case "UTF-16":
		var err error
		if text, err = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text); err != nil {
			t.Fatal(err)
		}
	}
	filter := "cat"
	if f.gzip {
		filter = "gzip"
	}
	return fmt.Sprintf("printf '%s' | %s > %s\n", octal([]byte(text)), filter, name)
}

// readPiece prints the rows of a piece as a program would that skips what precedes the column names, and takes the next line for them.
// With the argument 1 it expects no names.
const readPiece = `tr '\r' '\n' | sed '1s/^\xef\xbb\xbf//' | awk -v n="$1" 'NF && !/^(sep=|#)/ && n++'`

// TestSavedForms sends the same list and table, saved in many ways, through each way of reading them. No row may be lost or invented.
// Pieces are bytes of the file, so UTF-16 must be rejected there.
func TestSavedForms(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var scenarios []scenario
	for n, form := range savedForms(random) {
		t.Logf("form %d: %#v", n, form)
		var names, rows []string
		for i := range 8 + random.IntN(8) {
			names = append(names, fmt.Sprintf("näme %d", i))
			rows = append(rows, fmt.Sprintf("%d,%s", i, names[i]))
		}
		table := append([]string{"id,name"}, rows...)
		if form.preamble != "" {
			table = append([]string{form.preamble}, table...)
		}
		files := form.save(t, random, "list", names) + form.save(t, random, "t.csv", table) + "cat > read <<'END'\n" + readPiece + "\nEND\n"
		wantNames, wantRows := strings.Join(names, "\n")+"\n", strings.Join(rows, "\n")+"\n"
		add := func(how, command, want string) {
			scenarios = append(scenarios, scenario{fmt.Sprintf("%s %d", how, n), files + command + " || echo exit $?", want})
		}
		add("stdin", `agent run -- echo {} < list`, wantNames)
		add("rows of a list", `agent run -rows list -- echo {}`, wantNames)
		add("rows of a table", `agent run -rows t.csv -- echo {id},{name}`, wantRows)
		if form.encoding == "UTF-16" {
			wantNames, wantRows = "exit 2\n", "exit 2\n"
		}
		add("pipe of a list", `agent run -pipe -max-bytes 40 -- sh read 1 < list`, wantNames)
		add("pipe of a table", `agent run t.csv -pipe -max-bytes 70 -- sh read`, wantRows)
		add("records of a table", `agent run t.csv -records csv -max-bytes 70 -- 'sh read < {}'`, wantRows)
	}
	runScenarios(t, scenarios)
}
