package jobspec

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

// TestValidSplitsRun tests random splits, valid and invalid: a split passes the validation exactly if it can run.
func TestValidSplitsRun(t *testing.T) {
	pieces := rapid.SampledFrom([]string{"/", "a", "é", "e\u0301", "*", "**", "?", "[", "]", "[ab]", "[^a]", "[z-a]", "[]", "{", "}", ",",
		"{a,b}", "{0,1}{0,1}{0,1}{0,1}",
		"..", ".", `\`, `\\`, `\/`, `\*`, "-", "!", "(", ")", "(.)", " "})
	text := rapid.Custom(func(r *rapid.T) string { return strings.Join(rapid.SliceOfN(pieces, 0, 8).Draw(r, "pieces"), "") })
	maybe := func(r *rapid.T, label string, values ...string) string {
		if rapid.IntRange(0, 3).Draw(r, label+" is given") > 0 {
			return ""
		}
		return rapid.OneOf(rapid.SampledFrom(values), text).Draw(r, label)
	}
	valid := 0
	rapid.Check(t, func(r *rapid.T) {
		s := &sheaf.Split{
			Glob: text.Draw(r, "glob"), BasePath: maybe(r, "base_path", "/in", "/in/x", "/", "/other"),
			Match:   maybe(r, "match", "any", "files", "dirs"),
			GroupBy: maybe(r, "group_by", "(a)", "a"), GroupRest: maybe(r, "group_rest", "keep", "drop", "error"),
			BatchSize: rapid.IntRange(0, 3).Draw(r, "batch_size"), Partitions: rapid.IntRange(0, 1).Draw(r, "partitions"),
			Stable: rapid.Bool().Draw(r, "stable"),
		}
		job := validJob(func(j *sheaf.Job) {
			j.Count, j.Split = 0, s
			j.Inputs = []sheaf.Input{{Name: "in", Source: "file:///data", Mount: "/in"}}
		})
		reported, compileErr := Check(job, nil), error(nil)
		if _, compileErr = shard.Compile(job); compileErr == nil {
			valid++
		}
		pathFormOnly := reported != nil && strings.Contains(reported.Error(), "base_path") // the form of paths is a rule of its own
		if (reported == nil) != (compileErr == nil) && !pathFormOnly {
			r.Fatalf("%+v: got %v from Check and %v from Compile, want them to agree", *s, reported, compileErr)
		}
	})
	if valid == 0 {
		t.Error("got no valid split, want some")
	}
}

// TestColumnOfList: a table named .txt is a list of lines, and the hint was only "known: 1".
func TestColumnOfList(t *testing.T) {
	for want, columns := range map[string][]string{"is named .csv": {"1"}, "known: 1, 2": {"1", "2"}, "known: id": {"id"}} {
		job := &sheaf.Job{Name: "j", Split: &sheaf.Split{Rows: &sheaf.Rows{File: "t.txt", Columns: columns, Values: [][]string{columns}}},
			Task: sheaf.Task{Name: "t", Driver: "exec", Config: map[string]any{"command": "echo", "args": []any{"${row.sample}"}}}}
		Defaults(job)
		if found := validate(job, schema.BuiltIn(), false); len(found) != 1 || !strings.Contains(found[0].Hint, want) {
			t.Errorf("%q: got %v, want a hint with %q", columns, found, want)
		}
	}
}
