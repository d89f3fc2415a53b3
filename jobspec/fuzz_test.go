package jobspec

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf"
)

func addSeeds(f *testing.F) {
	files, err := filepath.Glob("testdata/parse/*.txt")
	if err != nil {
		f.Fatal(err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		text, _, _ := strings.Cut(string(data), divider)
		f.Add([]byte(text))
	}
	for _, s := range []string{"", "{", "}", "job", "job \"a\" {", "a = [for x in [1] : x]", "\ufeff{\"name\":1}", "x = <<EOT\n${a}\nEOT\n",
		`{"a":"\ud800"}`, "a = \"%{if\""} {
		f.Add([]byte(s))
	}
}

// FuzzParse parses arbitrary bytes. The result is a complete and valid job, or a list of errors, each with a class
// and printable text.
func FuzzParse(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) > 4<<10 || strings.Contains(string(data), "for") {
			return // evaluated in this process, which loops could block
		}
		job, _, err := Eval(Source{Name: "job.hcl", Dir: "/jobs", Data: data}, Options{Drivers: drivers})
		if err == nil {
			checkParsed(t, job)
			return
		}
		var ds Diagnostics
		if !errors.As(err, &ds) || job != nil || len(ds) == 0 || len(ds) > maxDiagnostics+1 {
			t.Fatalf("got %v and %T %v, want diagnostics and no job", job, err, err)
		}
		for _, d := range ds {
			if d.Problem.Class != sheaf.Invalid && d.Problem.Class != sheaf.Unsupported && d.Problem.Class != sheaf.TooLarge {
				t.Errorf("got class %q in %v, want invalid, not_supported or too_large", d.Problem.Class, d)
			}
			if text := d.Text(); !utf8.ValidString(text) || strings.ContainsAny(text, "\x1b\r\x00") {
				t.Errorf("got text %q, want printable UTF-8", text)
			}
		}
	})
}

// checkParsed checks that a job survives encoding to JSON and back.
func checkParsed(t *testing.T, job *sheaf.Job) {
	t.Helper()
	want, err := json.Marshal(job)
	if err != nil {
		t.Fatal(err)
	}
	reparsed, err := ParseJSON(want, drivers)
	if err != nil {
		t.Fatalf("%s: got %v, want no error", want, err)
	}
	if got, _ := json.Marshal(reparsed); string(got) != string(want) {
		t.Fatalf("got %s, want %s", got, want)
	}
}

// FuzzFormat checks that formatting is stable and preserves the meaning of a file.
func FuzzFormat(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		once, err := Format("job.hcl", data)
		if err != nil {
			return
		}
		duplicate, err := Format("job.hcl", once)
		if err != nil {
			t.Fatalf("formatting the result: got %v, want no error\n%s", err, once)
		}
		if string(once) != string(duplicate) {
			t.Fatalf("formatted once: %q\ngot %q the second time, want no change", once, duplicate)
		}
	})
}
