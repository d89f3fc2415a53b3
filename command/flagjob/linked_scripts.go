package flagjob

import (
	"os"
	"path"
	"path/filepath"
	"strings"
)

// linkedScript is a script of a job that is a symbolic link. Python looks for modules beside the real file, but the task gets a copy.
type linkedScript struct {
	dir     string // in the job
	realDir string
}

type linkedScripts []linkedScript

// add notes a script of the job if it is a link.
func (l *linkedScripts) add(jobDir, name string) {
	hostPath := filepath.Join(jobDir, filepath.FromSlash(name))
	if info, err := os.Lstat(hostPath); err != nil || info.Mode()&os.ModeSymlink == 0 {
		return
	}
	if target, err := filepath.EvalSymlinks(hostPath); err == nil {
		*l = append(*l, linkedScript{path.Dir(name), filepath.Dir(target)})
	}
}

// find returns the file of this machine that the job gets under a name. hidden is a module that it takes the place of, if any.
func (l linkedScripts) find(jobDir, name string) (hostPath, hidden string) {
	hostPath = filepath.Join(jobDir, filepath.FromSlash(name))
	for _, script := range l {
		inside, ok := strings.CutPrefix(name, script.dir+"/")
		if path.Ext(name) != ".py" || !ok && script.dir != "." {
			continue
		}
		module := filepath.Join(script.realDir, filepath.FromSlash(inside))
		info, err := os.Stat(module)
		if err != nil {
			continue
		}
		if own, err := os.Stat(hostPath); err != nil {
			return module, ""
		} else if !os.SameFile(own, info) {
			hidden = module
		}
	}
	return hostPath, hidden
}
