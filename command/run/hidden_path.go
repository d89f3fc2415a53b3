package run

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/internal/workdir"
)

// These limit the search for the hidden path, so that its cost does not grow with the run.
const (
	maxSearchedTasks  = 3
	maxEmptyTasks     = 100      // whose files are all empty, and that do not count
	maxSearchedFiles  = 16       // of each task
	maxSearchedBytes  = 64 << 10 // of the head, of the tail, and of the decompressed head
	maxDecodedBytes   = 1 << 20  // of compressed data; bzip2 needs a whole block
	maxLaterFiles     = 256      // with a new extension, after the budget
	budgetFiles       = 1000     // all files are searched up to this number
	budgetBytes       = 32 << 20 // and up to this many bytes
	decodeCost        = 16       // what a compressed byte counts for
	maxSearchedChunks = 16       // of stdout
)

const (
	hiddenOutFormat = "%s contains the temporary path of {out}, which no longer exists\nif that matters, use only the name, as in: " +
		"tar -C {out//} -czf {out}.tgz {out/}.d, or: cd {out//} && md5sum {out/}.gz > {out/}.md5"
	hiddenLinkFormat = "%q is a link to the temporary path of {out}, which no longer exists\nlink to the real path below -o instead"
	nodePathFormat   = "%s contains the directory of a task on its node, which does not exist for you\n" +
		"if that matters, write relative paths, as {} is, instead of those from realpath or $PWD"
	climbFormat = "%s seems to have a relative path with too many ../, because {out} is in a hidden directory while its task runs\n" +
		"compute such paths from the real path below -o instead"
	joinedOutHint = "{out} is an absolute path, but the program puts a directory before it: write ./{out}, which is relative if -o is"
)

var (
	// recordedCommand matches the options of a command line, which formats such as BAM and VCF keep only as a record.
	recordedCommand = regexp.MustCompile(` --?[A-Za-z][^\x00\n]*`)
	// joinedOut matches the absolute path of {out} after another directory, in the message of a task.
	joinedOut = regexp.MustCompile(`[^\s/:]//[^'"]*` + regexp.QuoteMeta(remoteOutDir))
)

// hiddenPath finds results that contain the temporary path of {out}, as checksum files and archives do, or the directory of a task on
// its node.
type hiddenPath struct {
	out, node        bool // which of them to search for
	outDir           string
	depth            int // of the tasks' directories below outDir; 0 if they are not there
	started          time.Time
	tasks, returns   searchedTasks
	chunks, spent    atomic.Int64           // of stdout; of budgetBytes
	found, foundNode atomic.Pointer[string] // warnings
	joined           atomic.Pointer[string] // a path that a task has returned, and that has {out} after another directory
}

// searchedTasks counts the tasks whose files were searched.
type searchedTasks struct {
	written, empty int
	files, later   int             // within budgetFiles and maxLaterFiles
	extensions     map[string]bool // of the files that had anything to search
}

// search searches a file, and reports whether it had anything to search.
func (t *searchedTasks) search(h *hiddenPath, name string) bool {
	if !h.checkFile(name) {
		return false
	}
	if t.extensions == nil {
		t.extensions = map[string]bool{}
	}
	t.extensions[extension(name)] = true
	return true
}

// extension returns that of a name. All that are numbers count as none.
func extension(name string) string { return strings.TrimLeft(filepath.Ext(name), ".0123456789") }

// checkFurther searches a file within the budget, or if none with its extension has been searched.
func (h *hiddenPath) checkFurther(tasks *searchedTasks, name string) {
	if tasks.files < budgetFiles && h.spent.Load() < budgetBytes {
		tasks.files++
		tasks.search(h, name)
	} else if tasks.later < maxLaterFiles && !tasks.extensions[extension(name)] {
		if tasks.search(h, name) { // an empty file costs no more than its commit did
			tasks.later++
		}
	}
}

// hasHiddenName reports whether data has the name with which the hidden directory begins on every target, or that of its last level.
func hasHiddenName(data []byte) bool {
	return bytes.Contains(data, []byte(remoteOutDir)) || bytes.Contains(data, []byte(outdir.TaskSuffix))
}

// locateOut has the search look for relative paths that begin in the hidden directory. That of tasks on copies is no deeper than -o.
func (r *Runner) locateOut() {
	if h := r.hiddenPath; h.out && r.out != nil && !r.uploadsFiles() {
		h.outDir = filepath.Dir(r.out.Hidden(""))
		h.depth = strings.Count(filepath.ToSlash(strings.TrimPrefix(r.out.AbsStaging(0), h.outDir)), "/")
	}
}

// climbs reports whether data has enough ../ in a row to leave the hidden directory, and more than lead from dir to the working directory.
func (h *hiddenPath) climbs(data []byte, dir string) bool {
	has := func(levels int) bool { return bytes.Contains(data, []byte(strings.Repeat("../", levels-1)+"..")) }
	if h.depth == 0 || !has(h.depth) {
		return false
	}
	back, _ := filepath.Rel(userfile.RealPath(dir), userfile.RealPath(".")) // otherwise the depth decides
	return has(strings.Count(back, "..") + 1)
}

// check searches the parts of some content in which formats keep names: its head, its tail and its decompressed head.
func (h *hiddenPath) check(where, dir string, r io.ReaderAt, size int64) {
	var data bytes.Buffer
	read := func(r io.Reader) { _, _ = io.CopyN(&data, r, maxSearchedBytes) } // what cannot be read is not searched
	read(io.NewSectionReader(r, 0, size))
	read(io.NewSectionReader(r, max(maxSearchedBytes, size-maxSearchedBytes), size))
	if decoded := archive.OpenCompressed(context.Background(), io.NewSectionReader(r, 0, maxDecodedBytes)); decoded != nil {
		read(decoded)
		h.spent.Add(decodeCost * min(size, maxDecodedBytes))
		_ = decoded.Close() // only read
	}
	text := data.Bytes()
	h.spent.Add(int64(len(text)))
	if size > maxSearchedBytes || bytes.IndexByte(text, 0) >= 0 {
		text = recordedCommand.ReplaceAll(text, nil)
	}
	switch {
	case h.out && hasHiddenName(text): // first, because it is in the directory of the task
		h.found.CompareAndSwap(nil, new(fmt.Sprintf(hiddenOutFormat, where)))
	case h.climbs(text, dir):
		h.found.CompareAndSwap(nil, new(fmt.Sprintf(climbFormat, where)))
	case h.node && bytes.Contains(text, []byte("/"+workdir.Name+"/")):
		h.foundNode.CompareAndSwap(nil, new(fmt.Sprintf(nodePathFormat, where)))
	}
}

func (h *hiddenPath) checkStdout(data []byte) {
	if (h.out || h.node) && h.chunks.Add(1) <= maxSearchedChunks {
		h.check("stdout", h.outDir, bytes.NewReader(data), int64(len(data)))
	}
}

// checkTask searches the files of one of the first tasks. Those with a rare extension come first, as an archive does among its members.
func (h *hiddenPath) checkTask(tasks *searchedTasks, list func() []string) {
	if tasks.written == maxSearchedTasks || tasks.empty == maxEmptyTasks {
		return
	}
	names, counts, written := list(), map[string]int{}, false
	for _, name := range names {
		counts[filepath.Ext(name)]++
	}
	slices.SortStableFunc(names, func(a, b string) int { return counts[filepath.Ext(a)] - counts[filepath.Ext(b)] })
	for _, name := range names[:min(len(names), maxSearchedFiles)] {
		written = tasks.search(h, name) || written
	}
	if written {
		tasks.written++
	} else {
		tasks.empty++
	}
}

// checkOutputs searches the files of a partition below -o, and the others that its command names and that have changed.
func (r *Runner) checkOutputs(partition int, files []string) {
	if len(files) == 0 {
		return
	}
	h := r.hiddenPath
	h.checkTask(&h.tasks, func() (names []string) {
		if r.plan != nil && !r.once() && !r.uploadsFiles() {
			member, _ := r.list.Members(int(r.plan.Items(partition)[0]))
			for _, glob := range r.command.NamedPaths()(member) {
				matches, _ := filepath.Glob(glob) // an invalid one has none
				names = append(names, matches[:min(len(matches), maxSearchedFiles)]...)
			}
		}
		names = slices.DeleteFunc(names, func(name string) bool {
			info, err := os.Lstat(name)
			return err != nil || info.ModTime().Before(h.started)
		})
		for _, name := range files {
			names = append(names, r.out.Path(name))
		}
		return names
	})
	for _, name := range files {
		h.checkFurther(&h.tasks, r.out.Path(name))
	}
}

// checkReturned searches the files that a task has returned beside {out}.
func (h *hiddenPath) checkReturned(files []project.Returned) {
	if h == nil || len(files) == 0 {
		return
	}
	h.checkTask(&h.returns, func() (names []string) {
		for _, f := range files {
			if before, _, found := strings.Cut(f.Path, "/"+remoteOutDir+"/"); found && strings.Contains(before, "/"+workdir.Name+"/") {
				h.joined.CompareAndSwap(nil, &f.Path)
			}
			names = append(names, f.Path)
		}
		return names
	})
	for _, f := range files {
		h.checkFurther(&h.returns, f.Path)
	}
}

// checkFile reports whether a file had anything to search.
func (h *hiddenPath) checkFile(name string) bool {
	if target, err := os.Readlink(name); err == nil && h.out && hasHiddenName([]byte(target)) {
		h.found.CompareAndSwap(nil, new(fmt.Sprintf(hiddenLinkFormat, name)))
	} else if h.climbs([]byte(target), filepath.Dir(name)) && userfile.RealPath(name) == "" { // the commit has corrected the others
		h.found.CompareAndSwap(nil, new(fmt.Sprintf(climbFormat, strconv.Quote(name))))
	}
	info, err := os.Lstat(name)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	f, err := os.Open(name)
	if err != nil { // a task may write a file that cannot be read
		return false
	}
	defer func() { _ = f.Close() }() // only read
	h.check(strconv.Quote(name), filepath.Dir(name), f, info.Size())
	return true
}

func (c *collector) warnHiddenPath() {
	for _, warning := range []*string{c.hiddenPath.foundNode.Load(), c.hiddenPath.found.Load()} {
		if warning != nil {
			c.UI.Warn(*warning)
		}
	}
}

// findJoinedOut returns a file that a program has written to "./" + {out}, or "".
func (r *Runner) findJoinedOut() string {
	if returned := r.hiddenPath.joined.Load(); returned != nil {
		return *returned
	}
	dir := "." + r.out.Hidden("")
	if cwd, _ := os.Getwd(); cwd == "/" {
		return ""
	}
	if _, err := os.Lstat(dir); err != nil {
		return ""
	}
	return outdir.FirstFile(dir)
}
