package stage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sort"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t testing.TB, name, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	must(t, os.WriteFile(name, []byte(content), 0o644))
}

func open(t testing.TB, path string) source.Source {
	t.Helper()
	s, err := source.Open("file://"+path, source.Config{Files: []source.Root{{Path: "/"}}})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// rootedSource is a source that reports its root.
type rootedSource struct {
	source.Source
	root string
}

func (r rootedSource) Local(rel string) (string, bool) {
	if rel == "" {
		return r.root, true
	}
	return r.Source.Local(rel)
}

// rootlessSource is a source that does not report its root.
type rootlessSource struct{ source.Source }

func (r rootlessSource) Local(rel string) (string, bool) {
	if rel == "" {
		return "", false
	}
	return r.Source.Local(rel)
}

func openRooted(t testing.TB, path string) source.Source { return rootedSource{open(t, path), path} }

// shards splits the inputs as a run would.
func shards(t testing.TB, inputs []Input, split sheaf.Split) []sheaf.Shard {
	t.Helper()
	job := &sheaf.Job{Split: &split}
	for _, in := range inputs {
		root := in.Source.(rootedSource).root
		job.Inputs = append(job.Inputs, sheaf.Input{Name: in.Name, Source: "file://" + root, Mount: in.Mount})
	}
	rule, err := shard.Compile(job)
	must(t, err)
	tree, err := source.OpenTree(job.Inputs, source.Config{Files: []source.Root{{Path: "/"}}})
	must(t, err)
	defer tree.Close()
	var all []sheaf.Shard
	sp := shard.NewSplitter(rule, func(v *shard.View) error { all = append(all, v.Shard()); return nil })
	must(t, tree.Walk(context.Background(), rule.Descend, sp.Add))
	_, err = sp.Finish()
	must(t, err)
	return all
}

// visibleFiles lists the files that a task would find in the mounts, with their content.
func visibleFiles(t testing.TB, tree *Tree) string {
	t.Helper()
	var all []string
	for _, m := range tree.Mounts {
		if !m.ReadOnly {
			t.Errorf("%s: got a writable mount, want it read-only", m.Target)
		}
		must(t, filepath.WalkDir(m.Host, func(input string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			if target, err := os.Readlink(input); err == nil {
				all = append(all, filepath.Join(m.Target, strings.TrimPrefix(input, m.Host))+"->"+target)
				return nil
			}
			if !d.Type().IsRegular() {
				t.Errorf("%s: got another kind of entry, want a regular file", input)
			}
			b, err := os.ReadFile(input)
			all = append(all, fmt.Sprintf("%s=%s", filepath.Join(m.Target, strings.TrimPrefix(input, m.Host)), b))
			return err
		}))
	}
	sort.Strings(all)
	return strings.Join(all, " ")
}

func TestATaskSeesItsAtomsAndNoOthers(t *testing.T) {
	one, two := t.TempDir(), t.TempDir()
	for i := range 4 {
		writeFile(t, fmt.Sprintf("%s/d%d/f%d", one, i/2, i), fmt.Sprint("one", i))
		writeFile(t, fmt.Sprintf("%s/f%d", two, i), fmt.Sprint("two", i))
	}
	must(t, os.Symlink("../d0/f0", one+"/d1/link"))
	must(t, os.Symlink(one+"/d0", one+"/dirlink"))
	writeFile(t, two+"/bad\xff\nname", "b")
	inputs := []Input{{"one", "/in/one", openRooted(t, one)}, {"two", "/in/two", openRooted(t, two)}}
	rootless := []Input{{"one", "/in/one", rootlessSource{inputs[0].Source.(source.Source)}},
		{"two", "/in/two", rootlessSource{inputs[1].Source.(source.Source)}}}
	split := func(base, glob string, batch int) sheaf.Split {
		return sheaf.Split{BasePath: base, Glob: glob, BatchSize: batch}
	}
	for _, c := range []struct {
		split sheaf.Split
		want  []string
	}{
		{split("/in", "/*/f*", 3), []string{"/in/two/f0=two0 /in/two/f1=two1 /in/two/f2=two2", "/in/two/f3=two3"}},
		{split("/in/one", "/*", 1),
			[]string{"/in/one/d0/f0=one0 /in/one/d0/f1=one1", "/in/one/d1/f2=one2 /in/one/d1/f3=one3 /in/one/d1/link=one0"}},
		{split("/in/one", "/d1/l*", 1), []string{"/in/one/d1/link=one0"}},
		{split("/in/two", "/bad*", 1), []string{"/in/two/bad\xff\nname=b"}},
		{split("/in/one", "/", 1),
			[]string{
				"/in/one/d0/f0=one0 /in/one/d0/f1=one1 " +
					"/in/one/d1/f2=one2 /in/one/d1/f3=one3 /in/one/d1/link=one0 /in/one/dirlink->d0",
			}},
	} {
		for _, links := range []bool{true, false} {
			all := shards(t, inputs, c.split)
			if len(all) != len(c.want) {
				t.Fatalf("%s: %d shards, want %d", c.split.Glob, len(all), len(c.want))
			}
			for i, sh := range all {
				for k, inputs := range [][]Input{inputs, rootless} {
					if k == 0 && links && c.split.Glob == "/" {
						continue // mounted from its original location, see below
					}
					st := &Stager{Links: links}
					dir := filepath.Join(t.TempDir(), "x", "tree")
					tree, err := st.Stage(context.Background(), dir, sh, inputs)
					must(t, err)
					if got := visibleFiles(t, tree); got != c.want[i] {
						t.Errorf("%s links=%v shard %d: got %q, want %q", c.split.Glob, links, i, got, c.want[i])
					}
					if len(tree.Mounts) != 2 {
						t.Errorf("got the mounts %v, want 2", tree.Mounts)
					}
					must(t, tree.Verify())
					must(t, tree.Remove())
					if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
						t.Errorf("after Remove: got %v, want fs.ErrNotExist", err)
					}
				}
			}
		}
	}
}

// linkReportingSource is a source without a root that reports the target of its link.
type linkReportingSource struct{ rootlessSource }

func (f linkReportingSource) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	return f.Source.List(ctx, scope, func(entries []sheaf.Entry) error {
		for i := range entries {
			if entries[i].Kind == sheaf.EntryDirLink {
				entries[i].Link = "2024/05"
			}
		}
		return yield(entries)
	})
}

// TestLinkedDirectoriesOfAWholeInput checks that a task without a split finds linked directories in every kind of
// input.
func TestLinkedDirectoriesOfAWholeInput(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/2024/05/a", "may")
	must(t, os.Mkdir(dir+"/by", 0o755))
	must(t, os.Symlink("../2024/05", dir+"/by/latest"))
	whole := shard.Whole([]sheaf.Input{{Name: "in", Mount: "/in"}})
	for name, src := range map[string]Source{"copied": openRooted(t, dir), "listed": linkReportingSource{rootlessSource{open(t, dir)}}} {
		tree, err := (&Stager{}).Stage(t.Context(), filepath.Join(t.TempDir(), "tree"), whole, []Input{{"in", "/in", src}})
		must(t, err)
		host := tree.Mounts[0].Host
		if b, err := os.ReadFile(host + "/by/latest/a"); err != nil || string(b) != "may" {
			t.Errorf("%s: got %q, %v, want may", name, b, err)
		}
		if realPath, err := filepath.EvalSymlinks(host + "/by/latest"); err != nil || !strings.HasPrefix(realPath, host) {
			t.Errorf("%s: got the target %s, %v, want one in the tree", name, realPath, err)
		}
		must(t, tree.Verify())
		must(t, tree.Remove())
	}
}

func TestWholeTreeIsOneMount(t *testing.T) {
	one, two := t.TempDir(), t.TempDir()
	writeFile(t, one+"/a/b", "1")
	writeFile(t, two+"/c", "2")
	inputs := []Input{{"one", "/in/one", openRooted(t, one)}, {"two", "/in/two", openRooted(t, two)}}
	all := shards(t, inputs, sheaf.Split{BasePath: "/", Glob: "/", BatchSize: 1})
	dir := filepath.Join(t.TempDir(), "tree")
	tree, err := (&Stager{Links: true}).Stage(context.Background(), dir, all[0], inputs)
	must(t, err)
	if got := fmt.Sprint(tree.Mounts); got != fmt.Sprintf("[{%s /in/one true false []} {%s /in/two true false []}]", one, two) {
		t.Errorf("got the mounts %s, want the originals, read-only", got)
	}
	must(t, tree.Verify())
	writeFile(t, one+"/a/new", "x")
	if err := tree.Verify(); sheaf.ClassOf(err) != sheaf.Conflict ||
		!strings.Contains(err.Error(), `directory "/" changed since the split`) {
		t.Errorf("verify: got %v, want Conflict with %q", err, `directory "/" changed since the split`)
	}
	must(t, tree.Remove())
	if _, err := (&Stager{Links: true}).Stage(context.Background(), dir, all[0], inputs); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("stage: got %v, want Conflict", err)
	}
	if _, err := os.Stat(one + "/a/b"); err != nil {
		t.Errorf("the original went with the tree: %v", err)
	}

	// Without links, no original file is exposed.
	whole := shard.Whole([]sheaf.Input{{Name: "one", Mount: "/in/one"}, {Name: "two", Mount: "/in/two"}})
	tree, err = (&Stager{}).Stage(context.Background(), dir, whole, inputs)
	must(t, err)
	if got := visibleFiles(t, tree); got != "/in/one/a/b=1 /in/one/a/new=x /in/two/c=2" {
		t.Errorf("got the copies %s, want all three files", got)
	}
	for _, m := range tree.Mounts {
		if !strings.HasPrefix(m.Host, dir) {
			t.Errorf("got the original %s mounted, want a copy", m.Host)
		}
	}
	must(t, tree.Remove())
	if _, err := (&Stager{}).Whole(t.Context(), inputs); sheaf.ClassOf(err) != sheaf.Unsupported {
		t.Errorf("whole without links: got %v, want Unsupported", err)
	}
	if tree, err = (&Stager{Links: true}).Whole(t.Context(), inputs); err != nil || len(tree.Mounts) != 2 || tree.Remove() != nil {
		t.Errorf("Whole: got %v, %v, want 2 mounts", tree, err)
	}
}

func TestSingleFileInput(t *testing.T) {
	d := t.TempDir()
	writeFile(t, d+"/list.txt", "lines")
	writeFile(t, d+"/other.txt", "secret")
	in := Input{"list", "/in", open(t, d+"/list.txt")}
	for _, links := range []bool{true, false} {
		for _, sh := range []sheaf.Shard{
			shard.Whole([]sheaf.Input{{Name: "list", Mount: "/in"}}),
			{Data: []sheaf.Datum{{Atoms: []sheaf.Atom{{Path: "/in/list.txt", Input: "list"}}}}},
		} {
			tree, err := (&Stager{Links: links}).Stage(context.Background(), filepath.Join(t.TempDir(), "t"), sh, []Input{in})
			must(t, err)
			if got := visibleFiles(t, tree); got != "/in/list.txt=lines" {
				t.Errorf("got %q, want /in/list.txt=lines", got)
			}
			must(t, tree.Verify())
			must(t, tree.Remove())
		}
	}
}

func TestEmptyShardCreatesNothing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "tree")
	tree, err := (&Stager{Links: true}).Stage(context.Background(), dir, sheaf.Shard{}, nil)
	must(t, err)
	must(t, tree.Verify())
	must(t, tree.Remove())
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got the directory %s, want nothing created", dir)
	}
}

func atoms(paths ...string) sheaf.Shard {
	var sh sheaf.Shard
	for _, input := range paths {
		sh.Data = append(sh.Data, sheaf.Datum{Atoms: []sheaf.Atom{{Path: input, Input: "i"}}})
	}
	return sh
}

func TestChangesAreNamed(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(t *testing.T, file string)
		wantText string
	}{
		"longer": {func(t *testing.T, f string) { writeFile(t, f, "longer") }, "it had 3 bytes"},
		"touched": {func(t *testing.T, f string) {
			must(t, os.Chtimes(f, time.Time{}, time.Unix(1, 5)))
		}, "1970-01-01T00:00:01.000000005Z"},
		"gone":     {func(t *testing.T, f string) { must(t, os.Remove(f)) }, "it is gone"},
		"dir gone": {func(t *testing.T, f string) { must(t, os.RemoveAll(filepath.Dir(f))) }, "it is gone"},
	} {
		for _, links := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s links=%v", name, links), func(t *testing.T) {
				d := t.TempDir()
				f := d + "/sub/f"
				writeFile(t, f, "was")
				inputs := []Input{{"i", "/in", openRooted(t, d)}}
				all := shards(t, inputs, sheaf.Split{Glob: "/sub/*", BatchSize: 1})
				dir := filepath.Join(t.TempDir(), "tree")
				tree, err := (&Stager{Links: links}).Stage(context.Background(), dir, all[0], inputs)
				must(t, err)
				c.change(t, f)
				// A copy is still valid, as is a link whose original was deleted.
				err = tree.Verify()
				if want := links && !strings.Contains(name, "gone"); want != (sheaf.ClassOf(err) == sheaf.Conflict && err != nil) {
					t.Errorf("Verify: got %v, want a conflict: %v", err, want)
				}
				must(t, tree.Remove())
				_, err = (&Stager{Links: links}).Stage(context.Background(), dir, all[0], inputs)
				if sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), `"/in/sub/f" changed since the split`) ||
					!strings.Contains(err.Error(), c.wantText) {
					t.Errorf("Stage: got %v, want a conflict about /in/sub/f with %q", err, c.wantText)
				}
				if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
					t.Error("after an error: got the directory, want it removed")
				}
			})
		}
	}
}

func TestUnstageableEntries(t *testing.T) {
	needs.Root(t)
	d := t.TempDir()
	writeFile(t, d+"/in/x/real", "r")
	writeFile(t, d+"/secret", "s")
	in := d + "/in"
	must(t, os.Symlink("../../secret", in+"/x/up"))
	must(t, os.Symlink("/etc/passwd", in+"/x/abs"))
	must(t, os.Symlink("loop", in+"/x/loop"))
	must(t, os.Symlink("gone", in+"/x/dangling"))
	must(t, unix.Mkfifo(in+"/x/fifo", 0o644))
	must(t, unix.Mknod(in+"/x/null", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))))
	l, err := net.Listen("unix", in+"/x/socket")
	must(t, err)
	defer l.Close()
	must(t, os.Symlink(d, in+"/away"))
	inputs := []Input{{"i", "/in", openRooted(t, in)}}
	for path, wantText := range map[string]string{
		"/in/x/up": "link that leads out", "/in/x/abs": "link that leads out", "/in/x/loop": "link that leads out",
		"/in/x/dangling": "link",
		"/in/x/fifo":     "is a FIFO", "/in/x/null": "is a device", "/in/x/socket": "is a socket",
		"/in/away/secret": "", "/elsewhere/f": "is not in any input", "/in/x": "is a directory",
	} {
		for _, links := range []bool{true, false} {
			_, err := (&Stager{Links: links}).Stage(context.Background(), filepath.Join(t.TempDir(), "t"), atoms(path), inputs)
			if err == nil || !strings.Contains(err.Error(), wantText) || !strings.Contains(err.Error(), path) {
				t.Errorf("%s, links %v: got %v, want an error with the path and %q", path, links, err, wantText)
			}
		}
	}
	for _, name := range []string{"up", "fifo", "dangling"} {
		must(t, os.MkdirAll(in+"/y", 0o755))
		must(t, os.Rename(in+"/x/"+name, in+"/y/"+name))
		for _, links := range []bool{true, false} {
			sh := sheaf.Shard{Data: []sheaf.Datum{{Atoms: []sheaf.Atom{{Path: "/in/y", Dir: true}}}}}
			_, err := (&Stager{Links: links}).Stage(context.Background(), filepath.Join(t.TempDir(), "t"), sh, inputs)
			if err == nil || !strings.Contains(err.Error(), "/in/y/"+name) {
				t.Errorf("directory with %s: got %v, want an error that names it", name, err)
			}
		}
		must(t, os.Remove(in+"/y/"+name))
	}
}

func TestAcrossFileSystems(t *testing.T) {
	src := t.TempDir()
	writeFile(t, src+"/d/f", "content")
	must(t, os.Symlink("d/f", src+"/link"))
	must(t, os.Chtimes(src+"/d/f", time.Time{}, time.Unix(1000, 7)))
	dst, err := os.MkdirTemp("/dev/shm", "stage-test")
	must(t, err)
	defer os.RemoveAll(dst)
	inputs := []Input{{"i", "/in", openRooted(t, src)}}
	tree, err := (&Stager{Links: true}).Stage(context.Background(), dst+"/t", atoms("/in/d/f", "/in/link", "/in/d/f"), inputs)
	must(t, err)
	if got := visibleFiles(t, tree); got != "/in/d/f=content /in/link=content" || tree.Bytes != 14 {
		t.Errorf("got %q and %d copied bytes, want both files and 14", got, tree.Bytes)
	}
	st, err := os.Stat(tree.Mounts[0].Host + "/d/f")
	must(t, err)
	if !st.ModTime().Equal(time.Unix(1000, 7)) {
		t.Errorf("got the time %v, want that of the original", st.ModTime())
	}
	must(t, tree.Verify())
	must(t, tree.Remove())
}

func TestShardFile(t *testing.T) {
	d := t.TempDir()
	writeFile(t, d+"/f", "x")
	st := &Stager{Links: true, ShardMount: "/sheaf", ShardFile: func(w io.Writer, s sheaf.Shard) error {
		_, err := fmt.Fprintf(w, "shard %d", s.Index)
		return err
	}}
	sh := atoms("/in/f")
	sh.Index = 4
	tree, err := st.Stage(context.Background(), filepath.Join(t.TempDir(), "t"), sh, []Input{{"i", "/in", openRooted(t, d)}})
	must(t, err)
	if got := visibleFiles(t, tree); got != "/in/f=x /sheaf/shard.jsonl=shard 4" {
		t.Errorf("got %q, want the file and the shard file", got)
	}
	st.ShardFile = func(io.Writer, sheaf.Shard) error { return errors.New("no luck") }
	dir := filepath.Join(t.TempDir(), "t")
	if _, err := st.Stage(context.Background(), dir, sh, []Input{{"i", "/in", openRooted(t, d)}}); err == nil ||
		!strings.Contains(err.Error(), "no luck") {
		t.Errorf("got %v, want the error of ShardFile", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	var many []string
	for i := range contextCheckInterval + 1 {
		writeFile(t, fmt.Sprintf("%s/n%d", d, i), "")
		many = append(many, fmt.Sprintf("/in/n%d", i))
	}
	if _, err := (&Stager{Links: true}).Stage(ctx, dir, atoms(many...), []Input{{"i", "/in", openRooted(t, d)}}); !errors.Is(err,
		context.Canceled) {
		t.Errorf("cancelled: got %v, want context.Canceled", err)
	}
}

func BenchmarkStage1000(b *testing.B) {
	d := b.TempDir()
	var sh sheaf.Shard
	for i := range 1000 {
		name := fmt.Sprintf("d%d/file%05d.jpg", i/100, i)
		writeFile(b, d+"/"+name, strings.Repeat("x", 2000))
		st, err := os.Stat(d + "/" + name)
		must(b, err)
		sh.Data = append(sh.Data,
			sheaf.Datum{
				Atoms: []sheaf.Atom{{Path: "/in/" + name, Size: 2000, Identity: sheaf.StatIdentity(2000, st.ModTime().UnixNano())}},
			})
	}
	inputs := []Input{{"i", "/in", openRooted(b, d)}}
	dir := b.TempDir() + "/t"
	for _, mode := range []string{"link", "copy"} {
		b.Run(mode, func(b *testing.B) {
			var stage, verify, remove time.Duration
			for b.Loop() {
				t0 := time.Now()
				tree, err := (&Stager{Links: mode == "link"}).Stage(context.Background(), dir, sh, inputs)
				must(b, err)
				t1 := time.Now()
				must(b, tree.Verify())
				t2 := time.Now()
				must(b, tree.Remove())
				stage, verify, remove = stage+t1.Sub(t0), verify+t2.Sub(t1), remove+time.Since(t2)
			}
			for name, d := range map[string]time.Duration{"stage-ms": stage, "verify-ms": verify, "remove-ms": remove} {
				b.ReportMetric(d.Seconds()*1000/float64(b.N), name)
			}
		})
	}
	b.Run("linkat", func(b *testing.B) {
		for b.Loop() {
			linkOnly(b, d, dir)
			b.StopTimer()
			must(b, os.RemoveAll(dir))
			b.StartTimer()
		}
	})
	b.Run("cp -rl", func(b *testing.B) {
		for b.Loop() {
			must(b, exec.Command("cp", "-rl", d, dir).Run())
			b.StopTimer()
			must(b, os.RemoveAll(dir))
			b.StartTimer()
		}
	})
}

// linkOnly only creates the links to the files in the directories of from, as a baseline for the benchmark.
func linkOnly(b *testing.B, from, to string) {
	must(b, os.Mkdir(to, 0o755))
	for i := range 10 {
		in, out := fmt.Sprintf("%s/d%d", from, i), fmt.Sprintf("%s/d%d", to, i)
		must(b, os.Mkdir(out, 0o755))
		src, err := unix.Open(in, unix.O_PATH|unix.O_DIRECTORY, 0)
		must(b, err)
		dst, err := unix.Open(out, unix.O_PATH|unix.O_DIRECTORY, 0)
		must(b, err)
		for k := range 100 {
			name := fmt.Sprintf("file%05d.jpg", i*100+k)
			must(b, unix.Linkat(src, name, dst, name, 0))
		}
		must(b, unix.Close(src))
		must(b, unix.Close(dst))
	}
}
