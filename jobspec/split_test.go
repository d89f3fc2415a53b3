package jobspec

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/data/shard"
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
		job := plainJob(func(j *sheaf.Job) {
			j.Count, j.Split = 0, s
			j.Inputs = []sheaf.Input{{Name: "in", Source: "file:///data", Mount: "/in"}}
		})
		said, runs := Check(job, nil), error(nil)
		if _, runs = shard.Compile(job); runs == nil {
			valid++
		}
		onlyForm := said != nil && strings.Contains(said.Error(), "base_path") // the form of paths is a rule of its own
		if (said == nil) != (runs == nil) && !onlyForm {
			r.Fatalf("%+v: validation says %v, the run %v", *s, said, runs)
		}
	})
	if valid == 0 {
		t.Error("no valid split was drawn")
	}
}
