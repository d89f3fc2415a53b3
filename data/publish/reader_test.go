package publish

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func listLine(output, path, name string) string {
	line, _ := json.Marshal(File{Output: output, Path: path, Name: name, Size: 1, SHA256: strings.Repeat("0", 64)})
	return string(line) + "\n"
}

// TestListsStayBelowTheirResult: whoever can write to a bucket must not make a reader fetch other objects, or write outside its input.
func TestListsStayBelowTheirResult(t *testing.T) {
	valid := listLine("a", "x", "outputs/a/x")
	for name, c := range map[string]struct {
		list    string
		isValid bool
	}{
		"two outputs":            {valid + listLine("b", "x", "outputs/b/x"), true},
		"no files":               {"", true},
		"an object above":        {listLine("a", "x", "../other/x"), false},
		"an absolute object":     {listLine("a", "x", "/etc/passwd"), false},
		"a path above":           {listLine("a", "../../x", "outputs/a/x"), false},
		"an output above":        {listLine("..", "x", "outputs/a/x"), false},
		"a file twice":           {valid + valid, false},
		"an output that resumes": {valid + listLine("b", "x", "outputs/b/x") + listLine("a", "y", "outputs/a/y"), false},
		"an endless line":        {strings.Repeat(" ", 2*maxListLine), false},
	} {
		sections, problem, err := spoolList(strings.NewReader(c.list), "run", []string{"a", "empty"}, &bytes.Buffer{})
		if _, hasFolder := sections["empty/"]; err != nil || (problem == "") != c.isValid || hasFolder != c.isValid {
			t.Errorf("%s: got %v, %q and %v, want valid = %t", name, sections, problem, err, c.isValid)
		}
	}
}

func FuzzSpoolList(f *testing.F) {
	f.Add(listLine("a", "d/x", "outputs/a/d/x") + listLine("b", "x", "outputs/b/x"))
	f.Add(fmt.Sprintf(`{"output":"a","path":"l","link":%q}`, "../x"))
	f.Fuzz(func(t *testing.T, list string) {
		var spool bytes.Buffer
		if _, problem, err := spoolList(strings.NewReader(list), "run", nil, &spool); problem != "" || err != nil {
			return
		}
		for line := range bytes.Lines(spool.Bytes()) {
			var file sheaf.File
			if err := json.Unmarshal(line, &file); err != nil || strings.Contains("/"+file.Path+"/", "/../") {
				t.Fatalf("got %s (%v), want a file below the result", line, err)
			}
			for _, p := range file.Parts {
				if !strings.HasPrefix(p.Path, "run/") || !fs.ValidPath(p.Path) {
					t.Fatalf("got the object %q, want one below run/", p.Path)
				}
			}
		}
	})
}
