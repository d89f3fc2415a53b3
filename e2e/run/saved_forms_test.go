package run

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/sheaf-run/agent/e2e/rig/harness"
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
	ends, encodings, preambles, blank, unended, compressed := pick(4), pick(3), pick(3), pick(2), pick(2), pick(2)
	forms := make([]savedForm, count)
	for i := range forms {
		forms[i] = savedForm{
			lineEnd:    []string{"\n", "\r\n", "\r", "\r\r\n"}[ends[i]],
			encoding:   []string{"", "UTF-8 with a mark", "UTF-16"}[encodings[i]],
			preamble:   []string{"", "sep=,", "# exported today"}[preambles[i]],
			blankLines: blank[i] == 1, unended: unended[i] == 1, gzip: compressed[i] == 1,
		}
	}
	return forms
}

// encode returns the content of a file with these lines.
func (f savedForm) encode(t *testing.T, random *rand.Rand, lines []string) []byte {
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
	if !f.gzip {
		return []byte(text)
	}
	var compressed bytes.Buffer
	writer := gzip.NewWriter(&compressed)
	_, err := writer.Write([]byte(text))
	if err := errors.Join(err, writer.Close()); err != nil {
		t.Fatal(err)
	}
	return compressed.Bytes()
}

// TestSavedForms sends the same list and table, saved in many ways, through each way of reading them. No row may be lost or invented.
// The scripts in testdata/saved_forms find the files in $FORM.
func TestSavedForms(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for n, form := range savedForms(random) {
		var names, rows []string
		for i := range 8 + random.IntN(8) {
			names = append(names, fmt.Sprintf("näme %d", i))
			rows = append(rows, fmt.Sprintf("%d,%s", i, names[i]))
		}
		table := append([]string{"id,name"}, rows...)
		if form.preamble != "" {
			table = append([]string{form.preamble}, table...)
		}
		dir := harness.TempDir(t)
		err := errors.Join(
			os.WriteFile(filepath.Join(dir, "list"), form.encode(t, random, names), 0o644),
			os.WriteFile(filepath.Join(dir, "table.csv"), form.encode(t, random, table), 0o644),
			os.WriteFile(filepath.Join(dir, "want-names"), []byte(joinLines(names)), 0o644),
			os.WriteFile(filepath.Join(dir, "want-rows"), []byte(joinLines(rows)), 0o644),
		)
		if err != nil {
			t.Fatal(err)
		}
		scripts := []string{"items", "pieces"}
		if form.encoding == "UTF-16" {
			scripts = []string{"items", "pieces_rejected"}
		}
		for _, script := range scripts {
			t.Run(fmt.Sprintf("%s %d", script, n), func(t *testing.T) {
				t.Parallel()
				t.Logf("%#v", form)
				runScript(t, filepath.Join("testdata/saved_forms", script+".txtar"), "FORM="+dir)
			})
		}
	}
}
