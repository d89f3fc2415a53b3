package split

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

// linkSplits are the ways to select files of an input, each with the same selection for bash.
var linkSplits = []struct {
	bash      string
	split     *sheaf.Split
	broadcast bool
}{
	{bash: "."},
	{bash: ".", split: &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"n"}, Values: [][]string{{"1"}}}}},
	{bash: ".", split: &sheaf.Split{Glob: "*", BatchSize: 1}, broadcast: true},
	{bash: "*", split: &sheaf.Split{Glob: "*", BatchSize: 1}},
	{bash: "*/", split: &sheaf.Split{Glob: "*/", BatchSize: 1}},
	{bash: "*/", split: &sheaf.Split{Glob: "*", Match: "dirs", BatchSize: 1}},
	{bash: "*/", split: &sheaf.Split{Glob: "**/", BatchSize: 1}},
	{bash: "*/", split: &sheaf.Split{Glob: "*/", GroupBy: "^/(.)"}},
	{bash: "l*/", split: &sheaf.Split{Glob: "l*/", BatchSize: 1}},
	{bash: "l*/", split: &sheaf.Split{Glob: "l*/", BatchSize: 1, AllowEmpty: true}},
	{bash: "*/*/", split: &sheaf.Split{Glob: "*/*/", BatchSize: 1}},
	{bash: "*/x", split: &sheaf.Split{Glob: "*/x", BatchSize: 2}},
	{bash: "*/x", split: &sheaf.Split{Glob: "*/x", Records: "lines", BatchSize: 1}},
	{bash: "*/*/x", split: &sheaf.Split{Glob: "*/*/x", Match: "files", BatchSize: 1}},
	{bash: "{,*/,*/*/,*/*/*/,*/*/*/*/,*/*/*/*/*/}x", split: &sheaf.Split{Glob: "**/x", BatchSize: 1}},
	{bash: "s/*/", split: &sheaf.Split{BasePath: "/in/s", Glob: "*/", BatchSize: 1}},
	{bash: "link/*", split: &sheaf.Split{BasePath: "/in/link", Glob: "*", BatchSize: 1, AllowEmpty: true}},
	{bash: "*/", split: &sheaf.Split{BatchSize: 1, Combine: &sheaf.Combine{Kind: "cross", Of: []sheaf.Combine{
		{Kind: "over", Over: &sheaf.Over{Input: "in", Glob: "*/"}}, {Kind: "over", Over: &sheaf.Over{Input: "other", Glob: "*"}}}}}},
}

// TestLinksAreFollowedOrNamed: tasks get the files that bash finds through a link, or a message names the link. A link whose target is
// gone counts with the files that it had.
func TestLinksAreFollowedOrNamed(t *testing.T) {
	for _, link := range []string{"link", "s/link", "s/d/link"} {
		for _, target := range []string{"in/t/x", "in/t", "in", "store/x", "store", "store/deep", "store/gone", "in/t/gone", "self", "."} {
			t.Run(link+" to "+target, func(t *testing.T) {
				t.Parallel()
				dir, gone := t.TempDir(), filepath.Base(target) == "gone"
				for name := range strings.FieldsSeq("in/x in/s/x in/s/d/x in/t/x in/t/gone/x store/x store/gone/x other/y far/x") {
					name = filepath.Join(dir, name)
					if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte("1\n"), 0o644)); err != nil {
						t.Fatal(err)
					}
				}
				to := strings.Repeat("../", strings.Count(link, "/")+1) + target
				if target == "self" {
					to = "link"
				}
				if err := errors.Join(os.Symlink(to, filepath.Join(dir, "in", link)), os.Mkdir(dir+"/store/deep", 0o755),
					os.Symlink("../x", dir+"/store/deep/x"), os.Symlink(dir+"/far", dir+"/store/deep/far")); err != nil {
					t.Fatal(err)
				}
				wants := bashFiles(t, dir+"/in")
				if gone {
					if err := os.RemoveAll(filepath.Join(dir, target)); err != nil {
						t.Fatal(err)
					}
				}
				for i, c := range linkSplits {
					want := slices.DeleteFunc(wants[i], func(name string) bool { return gone && sheaf.PathWithin("in/"+name, target) })
					job := &sheaf.Job{Name: "j", Reuse: true, Count: 1, Split: c.split,
						Inputs: []sheaf.Input{{Name: "in", Source: dir + "/in", Mount: "/in", Broadcast: c.broadcast}}}
					if c.broadcast || c.split != nil && c.split.Combine != nil {
						job.Inputs = append(job.Inputs, sheaf.Input{Name: "other", Source: dir + "/other", Mount: "/other"})
					}
					for mode, sources := range []source.Config{{}, {FollowLinks: true}, {FollowLinks: true, FollowDirLinks: true}} {
						sources.Files = []source.Root{{Path: dir}}
						got, message := stagedFiles(t, job, sources)
						named := strings.Contains(message, strconv.Quote("/in/"+link))
						mustFollow := sources.FollowDirLinks && (strings.HasPrefix(target, "store") || target == "in/t") && !gone
						hasOwnName := target == "in/t" && slices.Equal(got, slices.DeleteFunc(slices.Clone(want), isBehind(link))) &&
							slices.ContainsFunc(got, isBehind("t"))
						if !slices.Equal(got, want) && (!named || mustFollow && !hasOwnName) {
							t.Errorf("split %d (%s), mode %d: got %q and the message %q, want %q", i, c.bash, mode, got, message, want)
						}
					}
				}
			})
		}
	}
}

func isBehind(dir string) func(name string) bool {
	return func(name string) bool { return strings.HasPrefix(name, dir+"/") }
}

// TestCyclesBehindLinks: a link that leads back to a directory above it is named, and everything else is staged once.
func TestCyclesBehindLinks(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(os.Mkdir(dir+"/in", 0o755), os.Mkdir(dir+"/a", 0o755), os.Mkdir(dir+"/b", 0o755),
		os.WriteFile(dir+"/b/x", nil, 0o644))
	for link, target := range map[string]string{"in/a": "../a", "a/b": "../b", "b/a": "../a", "b/in": "../in", "b/root": "/"} {
		err = errors.Join(err, os.Symlink(target, filepath.Join(dir, link)))
	}
	if err != nil {
		t.Fatal(err)
	}
	job := &sheaf.Job{Split: &sheaf.Split{Glob: "*/", BatchSize: 1}, Inputs: []sheaf.Input{{Name: "in", Source: dir + "/in", Mount: "/in"}}}
	sources := source.Config{Files: []source.Root{{Path: "/"}}, FollowLinks: true, FollowDirLinks: true}
	got, message := stagedFiles(t, job, sources)
	if want := `"/in/a/b/a", "/in/a/b/in", "/in/a/b/root"`; !slices.Equal(got, []string{"a/b/x"}) || !strings.Contains(message, want) {
		t.Errorf("got %q and the message %q, want a/b/x and %s", got, message, want)
	}
	sources.Files[0].Path = dir + "/in"
	if got, _ = stagedFiles(t, job, sources); got != nil {
		t.Errorf("got %q from outside the roots, want nothing", got)
	}
}

// bashFiles returns the files that each of linkSplits selects in bash.
func bashFiles(t *testing.T, dir string) (all [][]string) {
	t.Helper()
	script := "shopt -s nullglob"
	for _, c := range linkSplits {
		script += "; echo " + c.bash
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
	cmd.Dir = dir
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		var files []string
		for _, match := range strings.Fields(line) {
			files = append(files, filesBelow(dir, filepath.Clean(match))...)
		}
		all = append(all, slices.Compact(slices.Sorted(slices.Values(files))))
	}
	return all
}

// filesBelow returns the files at or below a name, through links, down to a depth that ends cycles.
func filesBelow(dir, name string) (files []string) {
	if info, err := os.Stat(filepath.Join(dir, name)); err != nil || strings.Count(name, "/") > 5 {
		return nil
	} else if !info.IsDir() {
		return []string{name}
	}
	entries, _ := os.ReadDir(filepath.Join(dir, name)) // the comparison shows a failure
	for _, e := range entries {
		files = append(files, filesBelow(dir, filepath.Join(name, e.Name()))...)
	}
	return files
}

// stagedFiles returns the files that the tasks of a job find in its first input, and its warnings and error.
func stagedFiles(t *testing.T, job *sheaf.Job, sources source.Config) (files []string, message string) {
	t.Helper()
	var inputs []stage.Input
	for _, in := range job.Inputs {
		src, err := source.Open(in.Source, sources)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = src.Close() }()
		inputs = append(inputs, stage.Input{Name: in.Name, Mount: in.Mount, Source: src})
	}
	stats, err := List(t.Context(), job, nil, sources, func(v *shard.View) error {
		sh := v.Shard()
		if job.Split != nil && job.Split.Records != "" { // pieces have names of their own
			for _, a := range sh.Atoms() {
				piece, _ := sheaf.ParsePiece(a.Identity) // a whole file has none
				files = append(files, filepath.Join(filepath.Dir(a.Path), cmp.Or(piece.File, filepath.Base(a.Path)))[len("/in/"):])
			}
		}
		tree, err := (&stage.Stager{Links: true}).Stage(t.Context(), filepath.Join(job.Inputs[0].Source, "../staged"), sh, inputs)
		if err != nil {
			t.Errorf("got %v after the split, want no error", err)
			return err
		}
		if job.Split == nil || job.Split.Records == "" {
			files = append(files, filesBelow(tree.Mounts[0].Host, ".")...)
		}
		return errors.Join(tree.Verify(), tree.Remove())
	})
	return slices.Compact(slices.Sorted(slices.Values(files))), fmt.Sprint(stats.Warnings, err)
}
