package jobfiles

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// resolvesLinks matches the ways in which a script finds its real file.
var resolvesLinks = lazy.Regexp(`(?i)resolve|real_?(path|bin)|readlink|normalizePath|abs_path|__dir(name|__)`)

// linkedScript is a script of a job that is a symbolic link, or that lies beside the real file of one. Python looks for modules beside the
// real file, and scripts may look for their data there, but the task gets a copy.
type linkedScript struct {
	dir     string // in the job
	realDir string
	named   []string // the paths in the job that it may look for in realDir
}

type linkedScripts []linkedScript

// add notes a script of the job if its real file is elsewhere.
func (l *linkedScripts) add(jobDir, name, text string) {
	hostPath := l.find(jobDir, name)
	beside := hostPath != filepath.Join(jobDir, filepath.FromSlash(name))
	target, err := filepath.EvalSymlinks(hostPath)
	_, readErr := os.Readlink(hostPath)
	isElsewhere := beside || readErr == nil
	if err != nil || !isElsewhere {
		return
	}
	script := linkedScript{dir: path.Dir(name), realDir: filepath.Dir(target)}
	if beside || resolvesLinks.MatchString(text) {
		script.named = scriptscan.NamedPaths(script.dir, text)
	}
	*l = append(*l, script)
}

// find returns the file of this machine that the job gets under a name.
func (l linkedScripts) find(jobDir, name string) string {
	own := filepath.Join(jobDir, filepath.FromSlash(name))
	if _, err := os.Stat(own); err == nil {
		return own
	}
	for _, script := range l {
		inside, hasPrefix := strings.CutPrefix(name, script.dir+"/")
		isBesideScript := hasPrefix || script.dir == "."
		isSought := path.Ext(name) == ".py" || slices.Contains(script.named, name)
		if !isBesideScript || !isSought {
			continue
		}
		module := filepath.Join(script.realDir, filepath.FromSlash(inside))
		if info, err := os.Stat(module); err == nil && !info.IsDir() {
			return module
		}
	}
	return own
}
