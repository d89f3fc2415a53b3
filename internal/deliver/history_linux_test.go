package deliver

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

const sqliteHeader = "SQLite format 3\x00"

// versionTag is what a database and its journals with data have in common.
var versionTag = regexp.MustCompile(`version \d+`)

// history is a directory with random files, the changes that a caller has judged, and what the user has done since.
type history struct {
	t    *testing.T
	rand *rand.Rand
	root *os.Root

	changes  []Change
	want     map[string]string      // the final content of each changed name; "" is absent
	readers  map[string]fs.FileMode // of each content that was written, whether the group and others may read it
	precious map[string]bool        // the contents that nobody has released
	writers  map[*os.File]string    // with their first content
	mounts   []string
	serial   int
}

func pick[T any](h *history, values ...T) T { return values[h.rand.IntN(len(values))] }

func (h *history) chance(oneIn int) bool { return h.rand.IntN(oneIn) == 0 }

func (h *history) unique(prefix string) string {
	h.serial++
	return fmt.Sprintf("%s %d;", prefix, h.serial)
}

// write creates a file or, for a content "-> x", a link.
func (h *history) write(name, content string) {
	must(h.t, remove(h.root, name))
	if target, isLink := strings.CutPrefix(content, "-> "); isLink {
		must(h.t, h.root.Symlink(target, name))
		return
	}
	must(h.t, errors.Join(h.root.WriteFile(name, []byte(content), 0o600), h.root.Chmod(name, pick[fs.FileMode](h, 0o600, 0o640, 0o644))))
}

func (h *history) read(name string) string {
	if target, err := h.root.Readlink(name); err == nil {
		return "-> " + target
	}
	content, _ := h.root.ReadFile(name)
	return string(content)
}

// change stages a content, or a removal, and judges what the name has now.
func (h *history) change(name, content string, keep Reason) {
	c := Change{Name: name, Keep: keep}
	if c.Seen, _ = h.root.Lstat("out/" + name); content != "" {
		c.Staged = "stage/" + h.unique("file")
		h.write(c.Staged, content)
	}
	h.changes, h.want[name] = append(h.changes, c), content
}

// disturb may replace a file after it was judged, or open it for writing. It reports whether it did.
func (h *history) disturb(name, content string) bool {
	info, err := h.root.Lstat("out/" + name)
	switch isFile := err == nil && info.Mode().IsRegular(); {
	case isFile && h.chance(6):
		f, err := h.root.OpenFile("out/"+name, os.O_WRONLY|os.O_APPEND, 0)
		must(h.t, err)
		h.writers[f] = h.read("out/" + name)
	case (err != nil || isFile) && h.chance(4):
		h.write("out/edit", content)
		if isFile {
			must(h.t, errors.Join(h.root.Chtimes("out/edit", info.ModTime(), info.ModTime()), h.root.Chmod("out/edit", info.Mode())))
		}
		must(h.t, h.root.Rename("out/edit", "out/"+name))
	default:
		return false
	}
	return true
}

func (h *history) addFile(name string) {
	inner := name // where its content is
	switch h.rand.IntN(6) {
	case 0:
	case 1:
		inner = name + "/mine"
		must(h.t, h.root.Mkdir("out/"+name, 0o755))
		fallthrough
	default:
		h.write("out/"+inner, h.unique(pick(h, "old", "old", "-> old")))
	}
	if inner != name && len(h.mounts) > 0 {
		h.mounts = h.mounts[:1] // a directory cannot leave its file system
	}
	keep := pick(h, "", "", Edited, OnlyCopy)
	h.change(name, pick(h, "", h.unique("new"), h.unique("new"), h.unique("-> new")), keep)
	if c := &h.changes[len(h.changes)-1]; c.Staged != "" && len(h.mounts) == 0 && h.chance(4) {
		must(h.t, errors.Join(h.root.Mkdir(c.Staged+"-tree", 0o755), h.root.Rename(c.Staged, c.Staged+"-tree/file")))
		c.Staged, h.want[name+"/file"], h.want[name] = c.Staged+"-tree", h.want[name], ""
	}
	isDisturbed := h.disturb(name, h.unique("own"))
	h.precious[h.read("out/"+inner)] = isDisturbed || keep != "" || inner != name
}

func (h *history) journal(suffix, version string) string {
	if suffix == "-shm" || h.chance(3) {
		return h.unique("\x00\x00\x00\x00 finished")
	}
	return h.unique("data of " + version)
}

func (h *history) addDatabase(name string) {
	before, after := h.unique("version"), h.unique("version")
	exists, keep := !h.chance(5), pick(h, "", "", "", Edited)
	if exists {
		h.write("out/"+name, sqliteHeader+before)
	}
	first, isRemoved := len(h.changes), exists && h.chance(5)
	h.change(name, map[bool]string{false: sqliteHeader + after}[isRemoved], keep)
	isPrecious := exists && h.disturb(name, h.unique(sqliteHeader+before)) || keep != "" || !exists
	members := []string{name}
	for _, suffix := range sheaf.JournalSuffixes {
		if h.chance(3) {
			h.write("out/"+name+suffix, h.journal(suffix, before))
		}
		switch h.rand.IntN(4) {
		case 0:
			h.change(name+suffix, "", "")
		case 1:
			h.change(name+suffix, map[bool]string{false: h.journal(suffix, after)}[isRemoved], "")
		}
		if strings.HasPrefix(h.read("out/"+name+suffix), "data") {
			_, hasChange := h.want[name+suffix]
			isPrecious = h.disturb(name+suffix, h.unique("data of "+before)) || isPrecious || !hasChange
			members = append(members, name+suffix)
		}
		if _, hasChange := h.want[name+suffix]; !hasChange && !isRemoved { // a kill may leave one that no database follows
			h.want[name+suffix] = ""
		}
	}
	for _, member := range members {
		h.precious[h.read("out/"+member)] = isPrecious
	}
	added := h.changes[first:]
	h.rand.Shuffle(len(added), func(i, j int) { added[i], added[j] = added[j], added[i] })
}

func newHistory(t *testing.T, dir string, seed uint64) *history {
	must(t, errors.Join(os.RemoveAll(dir), os.MkdirAll(dir+"/out/d/e", 0o755), os.Mkdir(dir+"/stage", 0o700)))
	root, err := os.OpenRoot(dir)
	must(t, err)
	h := &history{t: t, rand: seeded.Rand(seed, 0), root: root, want: map[string]string{}, readers: map[string]fs.FileMode{},
		precious: map[string]bool{}, writers: map[*os.File]string{}}
	h.mounts = pick(h, nil, nil, []string{"stage"}, []string{"stage", "out/d"})
	for _, name := range []string{"out", "out/d", "out/d/e"} {
		must(t, root.Chmod(name, pick[fs.FileMode](h, 0o700, 0o750, 0o755, 0o755)))
	}
	for _, name := range pick(h, nil, []string{"a"}, []string{whyFile}, []string{"d/e/b", "d/c"}, []string{"trip", "trip-journal"}) {
		h.addFile(name)
	}
	if len(h.changes) == 0 || h.chance(2) {
		h.addDatabase(pick(h, "x.db", "d/y.db"))
	}
	delete(h.precious, "")
	h.walk("out", func(_, content string, readers fs.FileMode) { h.readers[content] = readers })
	for _, c := range h.changes {
		content := h.want[c.Name] + h.want[c.Name+"/file"]
		h.readers[content] = 0o044
		if old := h.read("out/" + c.Name); c.Seen != nil && c.Seen.Mode().IsRegular() && content == h.want[c.Name] {
			h.readers[content] = h.readers[old]
		}
	}
	return h
}

// walk calls fn for the files and links below a directory, with the bits of those who can reach and read them.
func (h *history) walk(dir string, fn func(name, content string, readers fs.FileMode)) {
	reach := map[string]fs.FileMode{".": 0o044}
	must(h.t, fs.WalkDir(h.root.FS(), dir, func(name string, e fs.DirEntry, err error) error {
		must(h.t, err)
		info, err := h.root.Lstat(name)
		switch must(h.t, err); {
		case e.IsDir():
			reach[name] = reach[path.Dir(name)] & (info.Mode() << 2)
		case info.Mode().IsRegular():
			fn(name, h.read(name), reach[path.Dir(name)]&info.Mode())
		default:
			fn(name, h.read(name), 0)
		}
		return nil
	}))
}

// deliver does what a writer does, as a new command.
func (h *history) deliver(fsys *faultyFS) error {
	fsys.Root, fsys.mounts, fsys.delayed, fsys.needSpace = h.root, h.mounts, map[string][]byte{}, map[int]bool{}
	changes := slices.Clone(h.changes)
	for i, c := range changes {
		if fsys.fault == ignoresSeen {
			changes[i].Seen, _ = h.root.Lstat("out/" + c.Name)
		}
		if c.Staged != "" {
			if err := KeepPrivate(fsys, "out/"+c.Name, c.Staged); err != nil {
				return err
			}
		}
	}
	if err := New(fsys, "out").Apply(changes...); err != nil {
		return err
	}
	return fsys.finish()
}

// check returns an error if an invariant is broken that holds at any moment.
func (h *history) check() (err error) {
	found := map[string]bool{}
	h.walk("out", func(name, content string, readers fs.FileMode) {
		found[content] = true
		allowed, isWhole := h.readers[content]
		isOwn := strings.HasPrefix(path.Base(name), TempPrefix) && readers == 0 || path.Base(name) == ignoreFile ||
			path.Base(name) == whyFile && strings.Contains(name, workdir.KeptDir) && readers == 0
		database := h.read(sheaf.JournalOf(name))
		switch {
		case isOwn:
		case !isWhole:
			err = fmt.Errorf("%s: got the partial content %q", name, content)
		case readers&^allowed != 0:
			err = fmt.Errorf("%s: got the readers %o, want at most %o", name, readers, allowed)
		case strings.HasPrefix(content, "data") && database != "" && versionTag.FindString(database) != versionTag.FindString(content):
			err = fmt.Errorf("%s: got %q beside the database %q", name, content, database)
		}
	})
	for content, isPrecious := range h.precious {
		if isPrecious && !found[content] {
			err = fmt.Errorf("got no file with %q", content)
		}
	}
	return err
}

// checkEnd is check for a delivery that has succeeded.
func (h *history) checkEnd() error {
	err := h.check()
	for name, want := range h.want {
		if got := h.read("out/" + name); got != want {
			err = fmt.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	for f, content := range h.writers {
		_, writeErr := f.WriteString("late")
		must(h.t, writeErr)
		isFound := false
		h.walk("out", func(_, got string, _ fs.FileMode) { isFound = isFound || got == content+"late" })
		if !isFound {
			err = fmt.Errorf("got no file with what was appended to %q", content)
		}
	}
	return err
}

// run stops a delivery at a call, and then repeats it. It returns how many calls there were.
func (h *history) run(first *faultyFS) (calls int, err error) {
	defer func() {
		for f := range h.writers {
			must(h.t, f.Close())
		}
		must(h.t, h.root.Close())
	}()
	stopErr := h.deliver(first)
	if err := h.check(); err != nil {
		return 0, fmt.Errorf("after %w: %w", stopErr, err)
	}
	if stopErr != nil {
		stopErr = h.deliver(&faultyFS{})
	}
	switch {
	case stopErr == nil:
		return first.calls, h.checkEnd()
	case len(h.writers) > 0 && len(h.mounts) > 1 && strings.Contains(stopErr.Error(), "open for writing"):
		return first.calls, h.check()
	}
	return 0, fmt.Errorf("the repetition has failed: %w", stopErr)
}

func runHistories(t *testing.T, planted fault) error {
	const histories = 60
	dir, err := os.MkdirTemp("/dev/shm", "sheaf-test-") // copies are synced
	must(t, err)
	defer func() { must(t, os.RemoveAll(dir)) }()
	for seed := range uint64(histories) {
		clean := &faultyFS{fault: planted}
		calls, err := newHistory(t, dir, seed).run(clean)
		for stop := 0; err == nil && stop < 2*calls; stop++ {
			fsys := &faultyFS{stopAt: stop/2 + 1, isFull: stop%2 == 1, fault: planted}
			if fsys.isFull && !clean.needSpace[fsys.stopAt] { // it equals a stop at the next such call
				continue
			}
			if _, err = newHistory(t, dir, seed).run(fsys); err != nil {
				err = fmt.Errorf("stopped at call %d of %d, full disk: %t: %w", fsys.stopAt, calls, fsys.isFull, err)
			}
		}
		if err != nil {
			return fmt.Errorf("history %d: %w", seed, err)
		}
	}
	return nil
}

// TestDeliveryStoppedAtEveryCall: no byte is lost, no name has a partial file, no database a foreign journal, and nobody gains access.
func TestDeliveryStoppedAtEveryCall(t *testing.T) { must(t, runHistories(t, noFault)) }

func TestPlantedFaultsAreFound(t *testing.T) {
	for planted, want := range map[fault]string{replacesBeforeKeeping: "got no file with", ignoresSeen: "got no file with",
		leavesJournal: "beside the database"} {
		if err := runHistories(t, planted); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("fault %d: got %v, want %q", planted, err, want)
		}
	}
}
