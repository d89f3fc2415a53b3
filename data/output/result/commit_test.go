package result

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

var (
	keptDir  = regexp.MustCompile(`^\.sheaf-kept-files[.\d]*(/[^/ ]+)?`)
	keptNote = regexp.MustCompile(keptDir.String() + `/(WHY\.txt|\.gitignore)\b`)
)

// constantTable is a table of outcomes with fixed content.
type constantTable string

func (c constantTable) write(w io.Writer) error { _, err := io.WriteString(w, string(c)); return err }

// modelRun is a run, with the files that its result must have.
type modelRun struct {
	id         sheaf.RunID
	files      *fakeRun
	layout     Layout
	incomplete bool
	bare       string // the name of the output in the layout without outputs/
	want       map[string]string
}

func drawRun(t *rapid.T, n int) *modelRun {
	r := &modelRun{id: sheaf.RunID(fmt.Sprint("run-", n)), files: &fakeRun{}, incomplete: rapid.Bool().Draw(t, "failed")}
	r.layout = Layout{Outputs: true, Logs: true, Flat: rapid.Bool().Draw(t, "flat"), Table: rapid.Bool().Draw(t, "table")}
	r.want = map[string]string{"stdout": string(r.id), "stderr": ""}
	r.bare = rapid.SampledFrom([]string{"", "", "", "o", "o", "result", "tag"}).Draw(t, "bare")
	prefix := "outputs/o/"
	if r.bare != "" {
		prefix = r.bare + "/"
	}
	// "a" and "d/e" are files in some runs, and directories in others.
	for _, choices := range [][]string{{"", "a", "a/x"}, {"", "b"}, {"", "d/e", "d/e/f", "d/g"}} {
		name := rapid.SampledFrom(choices).Draw(t, "file")
		if name == "" {
			continue
		}
		content := rapid.SampledFrom([]string{string(r.id), "constant"}).Draw(t, "content") + " " + name
		r.files.file(name, content)
		r.want[prefix+name] = content
		if name == "b" && rapid.Bool().Draw(t, "link") {
			r.files.link("l", "b")
			r.want[prefix+"l"] = "-> b"
		}
	}
	index := rapid.IntRange(0, 1).Draw(t, "partition")
	r.files.parts = []Partition{{Index: index, Attempt: uint32(n)}}
	if r.layout.Flat {
		r.want[tableName] = fmt.Sprintf(`{"partition":%d,"attempt":%d,"exit_code":0,"stdout_offset":0,"stdout_size":%d,`,
			index, n, len(r.id)) +
			`"stderr_offset":0,"stderr_size":0}` + "\n"
	} else {
		dir := fmt.Sprintf("partitions/%d/", index)
		r.want[dir+"stdout"], r.want[dir+"stderr"], r.want[dir+"exit_code"] = string(r.id), "", "0\n"
	}
	if r.layout.Table {
		r.want[outcomesName] = "table of " + string(r.id)
	}
	if r.bare != "" {
		r.layout = Layout{Outputs: true}
		for i := range r.files.files {
			r.files.files[i].Output = r.bare
		}
		maps.DeleteFunc(r.want, func(name, _ string) bool { return !strings.HasPrefix(name, prefix) })
	}
	return r
}

func (r *modelRun) source() Source {
	r.files.parts[0].Stdout = strings.NewReader(string(r.id))
	src := r.files.source()
	src.Run, src.Incomplete = r.id, r.incomplete
	if r.bare != "" {
		src.BareOutputs, src.Partitions = []string{r.bare}, nil
	}
	if r.layout.Flat {
		src.Flat = func(string) bool { return false }
	}
	if r.layout.Table {
		src.Table = constantTable(r.want[outcomesName]).write
	}
	return src
}

// snapshot returns the content of all files in a directory by path; that of a link is "-> target".
func snapshot(t rapid.TB, dir string) map[string]string {
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if target, err := os.Readlink(p); err == nil {
			all[p[len(dir)+1:]] = "-> " + target
			return nil
		}
		b, err := os.ReadFile(p)
		all[p[len(dir)+1:]] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// dirModel predicts the content of the directory after any history.
type dirModel struct {
	dir      string
	runs     []*modelRun
	user     []string        // the contents of the user's files; each is unique, and begins with "user"
	touched  map[string]bool // paths that the user has written or deleted
	lastGood *modelRun       // the latest complete result that was seen in the directory
}

// resultFiles returns the visible files that the user did not write, without lists.
func resultFiles(all map[string]string) map[string]string {
	files := maps.Clone(all)
	maps.DeleteFunc(files, func(name, content string) bool {
		return name == listName || strings.HasPrefix(name, ".sheaf-") || strings.HasPrefix(content, "user")
	})
	return files
}

// hasAll reports whether one of dirs has all files of a run that the user left alone.
func (m *dirModel) hasAll(all map[string]string, r *modelRun, dirs ...string) bool {
	for name, content := range r.want {
		if !m.touched[name] &&
			!slices.ContainsFunc(dirs, func(dir string) bool { got, ok := all[dir+name]; return ok && got == content }) {
			return false
		}
	}
	return true
}

func (m *dirModel) check(t *rapid.T) {
	all := snapshot(t, m.dir)
	for _, content := range m.user {
		if !slices.Contains(slices.Collect(maps.Values(all)), content) {
			t.Fatalf("the user's %q is lost: got %q", content, all)
		}
	}
	visible := resultFiles(all)
	covers := func(r *modelRun) bool {
		for name, content := range visible {
			if want, ok := r.want[name]; !ok || want != content {
				return false
			}
		}
		return true
	}
	if len(visible) > 0 && !slices.ContainsFunc(m.runs, covers) {
		t.Fatalf("got %q, want the files of one run", visible)
	}
	for _, r := range m.runs {
		if !strings.HasPrefix(all[listName], `{"run":"`+string(r.id)+`"`) {
			continue
		}
		if !covers(r) || !m.hasAll(all, r, "") {
			t.Fatalf("manifest.json names %s: got %q, want %q", r.id, visible, r.want)
		}
		if !r.incomplete {
			m.lastGood = r
		}
	}
	if m.lastGood == nil {
		return
	}
	// A complete result is only ever replaced by another complete one, which may still be staged.
	if !slices.ContainsFunc(m.runs, func(r *modelRun) bool {
		return !r.incomplete && m.hasAll(all, r, "", PreviousDir+"/", stagingDir+"/")
	}) {
		t.Fatalf("the result of %s is lost, and there is no other complete one: got %q", m.lastGood.id, all)
	}
}

func (m *dirModel) write(t *rapid.T, r *modelRun) {
	before := snapshot(t, m.dir)
	if err := Check(m.dir, r.layout); err != nil {
		isUsers := func(name string) bool { return strings.HasPrefix(before[name], "user") }
		if !isUsers(listName) && !slices.ContainsFunc(topLevel, isUsers) {
			t.Fatalf("got %v, want no error for %q", err, before)
		}
		if rapid.Bool().Draw(t, "rejected") { // otherwise the file appeared during the run
			return
		}
	}
	// A kill and a full disk both stop the writer, which cleans nothing up.
	var left atomic.Int64
	left.Store(int64(rapid.OneOf(rapid.Just(1000), rapid.IntRange(0, 25)).Draw(t, "steps")))
	interrupt := func() error {
		if left.Add(-1) < 0 {
			return &os.PathError{Op: "write", Err: syscall.ENOSPC}
		}
		return nil
	}
	src := r.source()
	fetch := src.Fetch
	src.Fetch = func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
		if err := interrupt(); err != nil {
			return nil, err
		}
		return fetch(ctx, f, p, offset)
	}
	s, err := writeWithRules(t.Context(), m.dir, src, nil, interrupt)
	after := snapshot(t, m.dir)
	for name, content := range before {
		moved := strings.HasPrefix(content, "user") && after[name] != content && after[PreviousDir+"/"+name] != content
		if moved && s.Warnings == nil && !strings.HasPrefix(name, stagingDir) {
			t.Fatalf("%s was moved: got the summary %+v, want it reported", name, s)
		}
	}
	if err != nil {
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("got %v, want only the injected error", err)
		}
		return
	}
	if got := resultFiles(after); !maps.Equal(got, r.want) {
		t.Fatalf("got %q, want %q", got, r.want)
	}
	for name, content := range after {
		if strings.HasPrefix(name, ".sheaf-") && !strings.HasPrefix(content, "user") && !keptNote.MatchString(name) &&
			!(r.incomplete && strings.HasPrefix(name, PreviousDir)) {
			t.Fatalf("got the leftover %s", name)
		}
	}
}

// edit creates, overwrites or replaces a file. An overwritten file keeps its time and, if it is long enough, its size.
func (m *dirModel) edit(t *rapid.T) {
	name := rapid.SampledFrom([]string{
		"stdout", outcomesName, tableName, "notes", ".partial/x", ".sheaf-kept-files", "outputs/o/a", "outputs/o/a/x", "outputs/o/b",
		"outputs/o/l", "outputs/o/d/e", "outputs/o/d/mine", "partitions/0/stderr", PreviousDir + "/outputs/o/b", listName,
		"o/a", "o/b", "o/l", "o/d/mine",
	}).Draw(t, "path")
	file, content := filepath.Join(m.dir, name), fmt.Sprintf("user%d.", len(m.user))
	old, isOld := snapshot(t, m.dir)[name]
	info, err := os.Lstat(file)
	if strings.HasPrefix(old, "user") || isOld && name == listName || err == nil && info.IsDir() ||
		os.MkdirAll(filepath.Dir(file), 0o755) != nil {
		return
	}
	if isOld && (!info.Mode().IsRegular() || rapid.Bool().Draw(t, "replace")) {
		os.Remove(file)
	}
	content += strings.Repeat(" ", max(0, len(old)-len(content)))
	if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	if isOld {
		os.Chtimes(file, time.Time{}, info.ModTime())
	}
	m.user = append(m.user, content)
	m.touched[strings.TrimPrefix(name, PreviousDir+"/")] = true
}

// TestDirectoryHistory guards against results that replaced the user's files, failed runs that erased a result, and interrupted
// downloads that mixed two runs.
func TestDirectoryHistory(t *testing.T) {
	base, n := t.TempDir(), 0
	rapid.Check(t, func(t *rapid.T) {
		n++
		m := &dirModel{dir: filepath.Join(base, fmt.Sprint(n)), touched: map[string]bool{}}
		if err := os.Mkdir(m.dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for range rapid.IntRange(4, 14).Draw(t, "length") {
			switch action := rapid.SampledFrom([]string{"run", "run", "edit", "again"}).Draw(t, "action"); {
			case action == "edit":
				m.edit(t)
			case action == "again" && len(m.runs) > 0:
				m.write(t, m.runs[len(m.runs)-1])
			default:
				m.runs = append(m.runs, drawRun(t, len(m.runs)+1))
				m.write(t, m.runs[len(m.runs)-1])
			}
			m.check(t)
		}
	})
}

func TestCheckRejectsForeignFiles(t *testing.T) {
	all, flat := Layout{Outputs: true, Logs: true, Table: true}, Layout{Logs: true, Flat: true}
	for _, c := range []struct {
		file     string
		layout   Layout
		rejected bool
	}{
		{listName, Layout{}, true}, {"stdout", all, true}, {"stdout/x", all, true}, {"stderr", Layout{}, false},
		{outcomesName, all, true}, {outcomesName, flat, false}, {tableName, flat, true}, {tableName, all, false},
		{"outputs", all, true}, {"outputs", flat, false}, {"outputs/mine", all, false}, {"partitions", all, true},
		{"partitions", flat, false},
		{".partial/x", all, false}, {legacyList, all, false}, {stagingDir, all, true},
	} {
		dir := t.TempDir()
		put(t, filepath.Join(dir, c.file), `{"run":"mine","files":[]}`+"\n")
		if err := Check(dir, c.layout); (err != nil) != c.rejected || err != nil && sheaf.ClassOf(err) != sheaf.Conflict {
			t.Errorf("%s with %+v: got %v, want rejected = %t", c.file, c.layout, err, c.rejected)
		}
	}
}

// TestDirectoriesOfEarlierVersions has the files as 0.2 leaves them, when it has finished and when it was interrupted.
func TestDirectoriesOfEarlierVersions(t *testing.T) {
	list := `{"run":"old","files":[
{"path":"outputs/o/gone","size":3,"sha256":"` + sum("old") + `","parts":[{"partition":0,"attempt":1,"size":3,"sha256":"` +
		sum("old") + `"}]},
{"path":"stdout","size":3,"sha256":"` + sum("old") + `"}
]}
`
	const table = "x,status,exit_code,last_line\n1,succeeded,0,old\n"
	for name, c := range map[string]struct {
		files  map[string]string
		edited bool
	}{
		"finished":     {files: map[string]string{listName: list, outcomesName: table, "failed/" + listName: list, "failed/stdout": "old"}},
		"edited table": {files: map[string]string{listName: list, outcomesName: table}, edited: true},
		"interrupted": {files: map[string]string{legacyList: list, ".partial/" + listName: "", ".partial/stdout": "",
			"outputs/o/f": "new"}},
	} {
		dir, written := t.TempDir(), time.Now().Add(-time.Hour)
		c.files["outputs/o/gone"], c.files["stdout"] = "old", "old"
		for file, content := range c.files {
			put(t, filepath.Join(dir, file), content)
			if file != outcomesName || !c.edited {
				os.Chtimes(filepath.Join(dir, file), written, written)
			}
		}
		if err := Check(dir, Layout{Outputs: true, Logs: true, Table: true}); err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}
		w := &fakeRun{}
		w.file("f", "new")
		write(t, dir, w.source())
		want := []string{"outputs/o/f=new", "stderr=", "stdout="}
		if c.edited {
			want = append([]string{"kept/results.csv=" + table}, want...)
		}
		got := slices.DeleteFunc(tree(t, dir), keptNote.MatchString)
		for i := range got {
			got[i] = keptDir.ReplaceAllString(got[i], "kept")
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// TestAbandonedDownloadFreesItsSpace guards against the rest of a result that did not fit, which kept a smaller one from being written.
func TestAbandonedDownloadFreesItsSpace(t *testing.T) {
	dir, w := t.TempDir(), &fakeRun{}
	w.file("small", "x")
	put(t, filepath.Join(dir, stagingDir, tagName), "other-run digest flat=false\n")
	rest := filepath.Join(dir, stagingDir, strings.Repeat("0", 32))
	put(t, rest, "large")
	src := w.source()
	src.Progress = func(Summary) {
		if _, err := os.Stat(rest); err == nil {
			t.Error("got the incomplete file of another run, want it deleted first")
		}
	}
	write(t, dir, src)
}

func TestConcurrentWritersTakeTurns(t *testing.T) {
	dir := t.TempDir()
	var writers sync.WaitGroup
	for i := range 4 {
		w := &fakeRun{}
		for j := range 20 {
			w.file(fmt.Sprint(i, "/", j), "x")
		}
		writers.Go(func() {
			if _, err := Write(t.Context(), dir, w.source()); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	if got := tree(t, dir); len(got) != 22 || got[0][:12] != got[19][:12] {
		t.Errorf("got %q, want the files of one writer", got)
	}
}

func FuzzParseEntry(f *testing.F) {
	f.Add([]byte(`{"path":"outputs/o/x","size":1,"parts":[{"part`))
	f.Add([]byte(`{"path_b64":"b3V0cHV0cy8uLi8uLi94","size":1},` + "\n"))
	f.Fuzz(func(t *testing.T, line []byte) {
		parseHeader(bytes.Clone(line))
		if name, _, ok := new(header).parseEntry(line); ok &&
			(!filepath.IsLocal(name) || name == listName || strings.HasPrefix(name, ".")) {
			t.Errorf("got the name %q, want one that a result can have", name)
		}
	})
}

func put(t *testing.T, path, content string) {
	t.Helper()
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(content), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestDatabaseOfInterruptedCommit: the recovery took the journal that was installed already for the user's, and moved it aside.
func TestDatabaseOfInterruptedCommit(t *testing.T) {
	source := func(version string) Source {
		w := &fakeRun{}
		w.file("x.db", "SQLite format 3\x00"+version)
		w.file("x.db-wal", "rows "+version)
		src := w.source()
		src.Run = sheaf.RunID("run-" + version)
		return src
	}
	for steps, err := 0, errors.ErrUnsupported; err != nil; steps++ {
		dir, left := t.TempDir(), steps
		write(t, dir, source("1"))
		_, err = writeWithRules(t.Context(), dir, source("2"), nil, func() error {
			if left--; left < 0 {
				return errors.ErrUnsupported
			}
			return nil
		})
		failed := (&fakeRun{}).source()
		failed.Run, failed.Incomplete = "run-3", true
		write(t, dir, failed)
		all := snapshot(t, filepath.Join(dir, PreviousDir, "outputs/o"))
		if version, _ := strings.CutPrefix(all["x.db"], "SQLite format 3\x00"); all["x.db-wal"] != "rows "+version {
			t.Fatalf("after %d steps: got %q, want a database with its journal", steps, all)
		}
	}
}
