package jobspec

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// fence is a fenced block of a document.
type fence struct {
	file, kind, text string
	line             int
}

// fences returns the fenced blocks of every document for users.
func fences(t *testing.T) []fence {
	t.Helper()
	files, err := filepath.Glob("../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat("../README.md"); err == nil {
		files = append(files, "../README.md")
	}
	var found []fence
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var open *fence
		for i, line := range strings.Split(string(data), "\n") {
			mark, isFence := strings.CutPrefix(strings.TrimSpace(line), "```")
			switch {
			case isFence && open == nil:
				open = &fence{file: filepath.Base(file), kind: strings.TrimSpace(mark), line: i + 1}
			case isFence:
				found = append(found, *open)
				open = nil
			case open != nil:
				open.text += line + "\n"
			}
		}
		if open != nil {
			t.Errorf("%s:%d: the block is not closed", open.file, open.line)
		}
	}
	return found
}

// TestDocs parses every HCL block in the documents, so that the examples stay valid.
func TestDocs(t *testing.T) {
	jobs := 0
	for _, f := range fences(t) {
		if !strings.HasPrefix(f.kind, "hcl") && f.kind != "json" {
			continue
		}
		text := f.text
		if f.kind != "json" {
			if formatted, err := Format(f.file, []byte(text)); err != nil || string(formatted) != text {
				t.Errorf("%s:%d: got error %v, want the canonical layout:\n%s", f.file, f.line, err, formatted)
			}
			if text = asJob(text); text == "" {
				continue // another program's configuration: only its syntax is checked
			}
		} else if !strings.Contains(text, `"task": {`) {
			continue
		}
		jobs++
		known := drivers
		if strings.Contains(text, `driver = "example"`) {
			known = nil // only a plugin can check its own config
		}
		_, _, err := evalJobs(source(text), Options{Drivers: known}, maxJobs)
		if err != nil {
			t.Errorf("%s:%d: %v", f.file, f.line, err)
		}
	}
	if jobs < 5 {
		t.Errorf("got %d jobspecs in the documents, want at least 5", jobs)
	}
}

func TestReferenceNamesUnsupportedFeatures(t *testing.T) {
	page, err := os.ReadFile("../docs/jobspec.md")
	for _, feature := range unsupportedFeatures {
		if want := "`" + feature.syntax + "` is not supported"; !strings.Contains(string(page), want) {
			t.Errorf("got %v, want %q in the reference", err, want)
		}
	}
}

// asJob returns a block as a jobspec. It completes a part of a job, and returns "" for anything else.
func asJob(text string) string {
	file, _ := hclsyntax.ParseConfig([]byte(text), "", hcl.InitialPos)
	body, ok := file.Body.(*hclsyntax.Body)
	if !ok {
		return ""
	}
	has := map[string]bool{}
	for _, b := range body.Blocks {
		has[b.Type] = true
	}
	if has["job"] {
		return text
	}
	for _, a := range body.Attributes {
		has[a.Name] = true
	}
	for name := range has {
		if !slices.Contains([]string{"input", "split", "task", "output", "retry", "failure", "count", "priority", "timeout", "meta"},
			name) {
			return ""
		}
	}
	if !has["task"] {
		text += minimalTask + "\n"
	}
	if has["split"] && !has["input"] {
		text += "input \"in\" {\n  source = \"/data\"\n  mount = \"/input\"\n}\n"
	}
	return "job \"j\" {\n" + text + "}\n"
}

// TestFunctionsAreDocumented checks that the reference lists all functions.
func TestFunctionsAreDocumented(t *testing.T) {
	data, err := os.ReadFile("../docs/jobspec.md")
	if err != nil {
		t.Fatal(err)
	}
	for name := range functions {
		if !strings.Contains(string(data), "`"+name+"`") {
			t.Errorf("function %s is not in the reference", name)
		}
	}
}
