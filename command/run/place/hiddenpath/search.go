// Package hiddenpath finds results that contain a path which existed only while their task ran.
package hiddenpath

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

	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/place/returned"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/internal/workdir"
)

// RemoteOutDir stands for -o in the working directory of a task on copies. The hidden directories in -o begin with the same name.
const RemoteOutDir = workdir.ReservedPrefix + "out"

// These limit the search for the hidden path, so that its cost does not grow with the run.
const (
	maxSearchedTasks  = 3
	maxEmptyTasks     = 100      // whose files are all empty, and that do not count
	MaxSearchedFiles  = 16       // of each task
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
		// JoinedOutHint is the remedy for a program that appends {out} to a directory.
	JoinedOutHint = "{out} is an absolute path, but the program puts a directory before it: write ./{out}, which is relative if -o is"
)

var (
	// recordedCommand matches the options of a command line, which formats such as BAM and VCF keep only as a record.
	recordedCommand = regexp.MustCompile(` --?[A-Za-z][^\x00\n]*`)
	// JoinedOut matches the absolute path of {out} after another directory, in the message of a task.
	JoinedOut = regexp.MustCompile(`[^\s/:]//[^'"]*` + regexp.QuoteMeta(RemoteOutDir))
)

// Search finds results that contain the temporary path of {out}, as checksum files and archives do, or the directory of a task on
// its node.
type Search struct {
	out, node        bool // which of them to search for
	outDir           string
	depth            int // of the tasks' directories below outDir; 0 if they are not there
	started          time.Time
	tasks, returns   searchedTasks
	chunks, spent    atomic.Int64           // of stdout; of budgetBytes
	found, foundNode atomic.Pointer[string] // warnings
	joined           atomic.Pointer[string] // a path that a task has returned, and that has {out} after another directory
}

// New returns a search for the temporary path of {out} if forOut is set, and for the directory of a task if onCopies is. out has the hidden
// directory in which tasks write, or is nil.
func New(forOut, onCopies bool, out *outdir.Dir) *Search {
	s := &Search{out: forOut, node: onCopies, started: time.Now()}
	if forOut && out != nil && !onCopies { // the {out} of tasks on copies is no deeper than -o
		s.outDir = filepath.Dir(out.Hidden(""))
		s.depth = strings.Count(filepath.ToSlash(strings.TrimPrefix(out.AbsStaging(0), s.outDir)), "/")
	}
	return s
}

// searchedTasks counts the tasks whose files were searched.
type searchedTasks struct {
	written, empty int
	files, later   int             // within budgetFiles and maxLaterFiles
	extensions     map[string]bool // of the files that had anything to search
}

// search searches a file, and reports whether it had anything to search.
func (t *searchedTasks) search(s *Search, name string) bool {
	if !s.checkFile(name) {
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
func (s *Search) checkFurther(tasks *searchedTasks, name string) {
	if tasks.files < budgetFiles && s.spent.Load() < budgetBytes {
		tasks.files++
		tasks.search(s, name)
	} else if tasks.later < maxLaterFiles && !tasks.extensions[extension(name)] {
		if tasks.search(s, name) { // an empty file costs no more than its commit did
			tasks.later++
		}
	}
}

// hasHiddenName reports whether data has the name with which the hidden directory begins on every target, or that of its last level.
func hasHiddenName(data []byte) bool {
	return bytes.Contains(data, []byte(RemoteOutDir)) || bytes.Contains(data, []byte(outdir.TaskSuffix))
}

// climbs reports whether data has enough ../ in a row to leave the hidden directory, and more than lead from dir to the working directory.
func (s *Search) climbs(data []byte, dir string) bool {
	has := func(levels int) bool { return bytes.Contains(data, []byte(strings.Repeat("../", levels-1)+"..")) }
	if s.depth == 0 || !has(s.depth) {
		return false
	}
	back, _ := filepath.Rel(userfile.RealPath(dir), userfile.RealPath(".")) // otherwise the depth decides
	return has(strings.Count(back, "..") + 1)
}

// check searches the parts of some content in which formats keep names: its head, its tail and its decompressed head.
func (s *Search) check(where, dir string, r io.ReaderAt, size int64) {
	var data bytes.Buffer
	read := func(r io.Reader) { _, _ = io.CopyN(&data, r, maxSearchedBytes) } // what cannot be read is not searched
	read(io.NewSectionReader(r, 0, size))
	read(io.NewSectionReader(r, max(maxSearchedBytes, size-maxSearchedBytes), size))
	if decoded := archive.OpenCompressed(context.Background(), io.NewSectionReader(r, 0, maxDecodedBytes)); decoded != nil {
		read(decoded)
		s.spent.Add(decodeCost * min(size, maxDecodedBytes))
		_ = decoded.Close() // only read
	}
	text := data.Bytes()
	s.spent.Add(int64(len(text)))
	if size > maxSearchedBytes || bytes.IndexByte(text, 0) >= 0 {
		text = recordedCommand.ReplaceAll(text, nil)
	}
	switch {
	case s.out && hasHiddenName(text): // first, because it is in the directory of the task
		s.found.CompareAndSwap(nil, new(fmt.Sprintf(hiddenOutFormat, where)))
	case s.climbs(text, dir):
		s.found.CompareAndSwap(nil, new(fmt.Sprintf(climbFormat, where)))
	case s.node && bytes.Contains(text, []byte("/"+workdir.Name+"/")):
		s.foundNode.CompareAndSwap(nil, new(fmt.Sprintf(nodePathFormat, where)))
	}
}

// CheckStdout searches the first chunks of stdout.
func (s *Search) CheckStdout(data []byte) {
	if (s.out || s.node) && s.chunks.Add(1) <= maxSearchedChunks {
		s.check("stdout", s.outDir, bytes.NewReader(data), int64(len(data)))
	}
}

// checkTask searches the files of one of the first tasks. Those with a rare extension come first, as an archive does among its members.
func (s *Search) checkTask(tasks *searchedTasks, list func() []string) {
	if tasks.written == maxSearchedTasks || tasks.empty == maxEmptyTasks {
		return
	}
	names, counts, written := list(), map[string]int{}, false
	for _, name := range names {
		counts[filepath.Ext(name)]++
	}
	slices.SortStableFunc(names, func(a, b string) int { return counts[filepath.Ext(a)] - counts[filepath.Ext(b)] })
	for _, name := range names[:min(len(names), MaxSearchedFiles)] {
		written = tasks.search(s, name) || written
	}
	if written {
		tasks.written++
	} else {
		tasks.empty++
	}
}

// CheckOutputs searches the files that a task has committed below -o. named lists the other files that its command names. Those of them
// that have changed during the run are searched too, for the first tasks.
func (s *Search) CheckOutputs(files []string, named func() []string) {
	if len(files) == 0 {
		return
	}
	s.checkTask(&s.tasks, func() []string {
		changed := slices.DeleteFunc(named(), func(name string) bool {
			info, err := os.Lstat(name)
			return err != nil || info.ModTime().Before(s.started)
		})
		return append(changed, files...)
	})
	for _, name := range files {
		s.checkFurther(&s.tasks, name)
	}
}

// CheckReturned searches the files that a task has returned beside {out}.
func (s *Search) CheckReturned(files []returned.File) {
	if len(files) == 0 {
		return
	}
	s.checkTask(&s.returns, func() (names []string) {
		for _, f := range files {
			before, _, found := strings.Cut(f.Path, "/"+RemoteOutDir+"/")
			if found && strings.Contains(before, "/"+workdir.Name+"/") {
				s.joined.CompareAndSwap(nil, &f.Path)
			}
			names = append(names, f.Path)
		}
		return names
	})
	for _, f := range files {
		s.checkFurther(&s.returns, f.Path)
	}
}

// checkFile reports whether a file had anything to search.
func (s *Search) checkFile(name string) bool {
	if target, err := os.Readlink(name); err == nil && s.out && hasHiddenName([]byte(target)) {
		s.found.CompareAndSwap(nil, new(fmt.Sprintf(hiddenLinkFormat, name)))
	} else if s.climbs([]byte(target), filepath.Dir(name)) && userfile.RealPath(name) == "" { // the commit has corrected the others
		s.found.CompareAndSwap(nil, new(fmt.Sprintf(climbFormat, strconv.Quote(name))))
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
	s.check(strconv.Quote(name), filepath.Dir(name), f, info.Size())
	return true
}

// Joined returns a path that a task has returned, and that has {out} after another directory, or "".
func (s *Search) Joined() string {
	if path := s.joined.Load(); path != nil {
		return *path
	}
	return ""
}

// Warnings describes what the search has found.
func (s *Search) Warnings() (list []string) {
	for _, warning := range []*string{s.foundNode.Load(), s.found.Load()} {
		if warning != nil {
			list = append(list, *warning)
		}
	}
	return list
}
