package run

import (
	"bytes"
	"os"
	"strconv"
	"sync/atomic"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/internal/workdir"
)

// These limit the search for the hidden path, so that its cost does not grow with the run.
const (
	maxSearchedTasks  = 3
	maxSearchedFiles  = 16 // of each task
	maxSearchedBytes  = 64 << 10
	maxSearchedChunks = 16 // of stdout
)

// hiddenPath finds results that contain the temporary path of {out}, as checksum files do, or the directory of a task on its node.
type hiddenPath struct {
	out, node              bool // which of them to search for
	foundNode              atomic.Pointer[string]
	tasks, returns, chunks atomic.Int64
	found                  atomic.Pointer[string]
}

// check searches text for the name with which the hidden directory begins on every target.
func (h *hiddenPath) check(where string, data []byte) {
	switch {
	case bytes.IndexByte(data, 0) >= 0:
	case h.out && bytes.Contains(data, []byte(remoteOutDir)): // first, because it is in the directory of the task
		h.found.CompareAndSwap(nil, &where)
	case h.node && bytes.Contains(data, []byte("/"+workdir.Name+"/")):
		h.foundNode.CompareAndSwap(nil, &where)
	}
}

func (h *hiddenPath) checkStdout(data []byte) {
	if h.chunks.Add(1) <= maxSearchedChunks {
		h.check("stdout", data)
	}
}

func (h *hiddenPath) checkFiles(dir *outdir.Dir, names []string) {
	if h.tasks.Add(1) <= maxSearchedTasks {
		for _, name := range names[:min(len(names), maxSearchedFiles)] {
			h.checkFile(dir.Path(name))
		}
	}
}

// checkReturned is checkFiles for the files that a task has returned beside {out}.
func (h *hiddenPath) checkReturned(files []project.Returned) {
	if h != nil && len(files) > 0 && h.returns.Add(1) <= maxSearchedTasks {
		for _, f := range files[:min(len(files), maxSearchedFiles)] {
			h.checkFile(f.Path)
		}
	}
}

func (h *hiddenPath) checkFile(name string) {
	if info, err := os.Lstat(name); err == nil && info.Mode().IsRegular() && info.Size() <= maxSearchedBytes {
		data, _ := os.ReadFile(name) // a task may write a file that cannot be read
		h.check(strconv.Quote(name), data)
	}
}

func (h *hiddenPath) warn(ui *output.UI) {
	if where := h.foundNode.Load(); where != nil {
		ui.Warnf("%s contains the directory of a task on its node, which does not exist for you\n"+
			"if that matters, write relative paths, as {} is, instead of those from realpath or $PWD", *where)
	}
	if where := h.found.Load(); where != nil {
		ui.Warnf("%s contains the temporary path of {out}, which no longer exists\n"+
			"if that matters, use only the name, as in: cd {out//} && md5sum {out/}.gz > {out/}.md5", *where)
	}
}
