package split

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestDigestFollowsTheSplit: only files that the split uses change the digest of an input, so that others start nothing.
func TestDigestFollowsTheSplit(t *testing.T) {
	dir := t.TempDir()
	write := func(name, content string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	inputs := []sheaf.Input{{Name: "photos", Source: "file://" + dir + "/photos", Mount: "/photos"},
		{Name: "model", Source: "file://" + dir + "/model", Mount: "/model"}}
	cross := &sheaf.Combine{Kind: "cross", Of: []sheaf.Combine{{Kind: "over", Over: &sheaf.Over{Input: "photos", Glob: "/*.jpg"}},
		{Kind: "over", Over: &sheaf.Over{Input: "model", Glob: "/*.bin"}}}}
	for name, tc := range map[string]struct {
		split *sheaf.Split
		every bool // each file of photos counts
	}{
		"base path":    {&sheaf.Split{BasePath: "/photos", Glob: "/*.jpg", BatchSize: 1}, false},
		"root":         {&sheaf.Split{Glob: "/photos/*.jpg", MaxBytes: 1 << 20}, false},
		"records":      {&sheaf.Split{BasePath: "/photos", Glob: "/*.jpg", Records: sheaf.RecordsLines, MaxBytes: 2}, false},
		"combination":  {&sheaf.Split{Combine: cross}, false},
		"beside":       {&sheaf.Split{BasePath: "/model", Glob: "/*.bin"}, true},
		"sweep":        {&sheaf.Split{Sweep: []sheaf.Parameter{{Name: "a", Values: []string{"1"}}}}, true},
		"broadcast":    {&sheaf.Split{Glob: "/*.bin", BatchSize: 1}, true},
		"no split":     {nil, true},
		"nothing fits": {&sheaf.Split{BasePath: "/photos", Glob: "/*.png"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.RemoveAll(filepath.Join(dir, "photos")); err != nil {
				t.Fatal(err)
			}
			write("photos/a.jpg", "one")
			write("model/m.bin", "model")
			inputs[0].Broadcast = name == "broadcast"
			job := &sheaf.Job{Inputs: inputs, Split: tc.split}
			poll := func() ([]byte, int64) {
				t.Helper()
				digest, matched, err := Digest(t.Context(), job, "photos", source.Config{Files: []source.Root{{Path: dir}}})
				if err != nil {
					t.Fatal(err)
				}
				return digest, matched
			}
			before, _ := poll()
			write("model/m.bin", "another model")
			if after, _ := poll(); !bytes.Equal(before, after) {
				t.Error("got another digest after another input changed, want the same")
			}
			write("photos/notes.txt", "not a photo")
			after, matched := poll()
			if changed := !bytes.Equal(before, after); changed != tc.every {
				t.Errorf("a file that the glob leaves out: changed is %v, want %v", changed, tc.every)
			}
			if name == "nothing fits" {
				if matched != 0 {
					t.Errorf("got %d matches, want 0", matched)
				}
				return
			}
			write("photos/a.jpg", "another")
			if last, matched := poll(); bytes.Equal(after, last) || matched != 1 {
				t.Errorf("after a photo changed: got %d matches, want 1 and another digest", matched)
			}
		})
	}
}

// TestDigestSkipsHiddenFiles: the temporary file of rsync started a run, although the split skipped it.
func TestDigestSkipsHiddenFiles(t *testing.T) {
	dir := t.TempDir()
	write := func(name string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	poll := func(skipHidden bool) []byte {
		t.Helper()
		job := &sheaf.Job{Inputs: []sheaf.Input{{Name: "in", Source: "file://" + dir, Mount: "/in"}},
			Split: &sheaf.Split{Glob: "/**", SkipHidden: skipHidden}}
		digest, _, err := Digest(t.Context(), job, "in", source.Config{Files: []source.Root{{Path: dir}}})
		if err != nil {
			t.Fatal(err)
		}
		return digest
	}
	write("a.txt")
	before := poll(false)
	if !bytes.Equal(poll(true), before) {
		t.Error("without hidden files: got a digest that depends on skip_hidden, so that an upgrade would start the job")
	}
	write(".b.txt.Gx41Qz")
	write(".git/index")
	if !bytes.Equal(poll(true), before) {
		t.Error("with skip_hidden: got another digest after hidden files came, want the same")
	}
	if bytes.Equal(poll(false), before) {
		t.Error("without skip_hidden: got the same digest after hidden files came, want another")
	}
}

// TestEachSplitFieldIsWatchedOrNot fails for a new field until it is listed. One that chooses files must reach [watchedSplits]. Watching
// one more changes the stored digests of the jobs that set it, and so starts them.
func TestEachSplitFieldIsWatchedOrNot(t *testing.T) {
	watched := map[string]sheaf.Split{
		"BasePath":     {BasePath: "/in/a"},
		"Glob":         {Glob: "/*.jpg"},
		"Match":        {Match: sheaf.MatchDirs},
		"SkipHidden":   {SkipHidden: true},
		"SkipDotfiles": {SkipDotfiles: true},
		"Combine":      {Combine: &sheaf.Combine{Over: &sheaf.Over{Input: "in", Glob: "/*"}}},
		"Rows":         {Rows: &sheaf.Rows{Columns: []string{"n"}}}, // each partition reads the whole input
		"Sweep":        {Sweep: []sheaf.Parameter{{Name: "n"}}},     // likewise
		"Sheet":        {Sheet: &sheaf.Sheet{Columns: []string{"n"}}},
		"From":         {From: &sheaf.From{Columns: []string{"n"}}},
	}
	unwatched := map[string]sheaf.Split{
		// These only arrange the files.
		"BatchSize": {BatchSize: 2}, "MaxBytes": {MaxBytes: 2}, "Partitions": {Partitions: 2}, "Stable": {Stable: true},
		"GroupBy": {GroupBy: "(.)"}, "Each": {Each: true}, "AllowEmpty": {AllowEmpty: true},
		"Records": {Records: sheaf.RecordsCSV}, "Header": {Header: 1}, "Stdin": {Stdin: true}, "Separator": {Separator: ";"},
		"Quotes": {Quotes: sheaf.QuotesNone}, "Listed": {Listed: &sheaf.Listed{}},
		"NoHeader":  {NoHeader: true},
		"GroupAlso": {GroupAlso: []string{"n"}}, "Comments": {Comments: new(true)}, "NamedBy": {NamedBy: []string{"n"}},
		// Standing jobs cannot have these.
		"Limit": {Limit: 1}, "Ties": {Ties: []sheaf.Tie{{}}},
		// It acts through SkipDotfiles.
		"TakesHidden": {TakesHidden: true},
		// Stored digests include the files that it drops.
		"GroupRest": {GroupRest: sheaf.GroupRestDrop},
	}
	in := sheaf.Input{Name: "in", Mount: "/in"}
	watch := func(s sheaf.Split) []sheaf.Split {
		return watchedSplits(&sheaf.Job{Inputs: []sheaf.Input{in}, Split: &s}, in)
	}
	for field := range reflect.TypeFor[sheaf.Split]().Fields() {
		split, want := watched[field.Name]
		if !want {
			split = unwatched[field.Name]
		}
		if reflect.ValueOf(split).FieldByName(field.Name).IsZero() {
			t.Errorf("%s: got no example, want one that is watched or not", field.Name)
		} else if got := !reflect.DeepEqual(watch(split), watch(sheaf.Split{})); got != want {
			t.Errorf("%s: got watched %v, want %v", field.Name, got, want)
		}
	}
}
