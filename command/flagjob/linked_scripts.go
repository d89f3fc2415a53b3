package flagjob

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// resolvesLinks matches the ways in which a script finds its real file.
var resolvesLinks = regexp.MustCompile(`(?i)resolve|real_?(path|bin)|readlink|normalizePath|abs_path|__dir(name|__)`)

// linkedScript is a script of a job that is a symbolic link, or that lies beside the real file of one. Python looks for modules beside the
// real file, and scripts may look for their data there, but the task gets a copy.
type linkedScript struct {
	dir     string // in the job
	realDir string
	named   []string // the paths in the job that it may look for in realDir
}

type linkedScripts []linkedScript

// add notes a script of the job if its real file is elsewhere. It returns the paths near that file which the script names, but which
// cannot be sent: directories, globs, and what is above it.
func (l *linkedScripts) add(jobDir, name, text string) (unsent []string) {
	hostPath, _ := l.find(jobDir, name)
	beside := hostPath != filepath.Join(jobDir, filepath.FromSlash(name))
	target, err := filepath.EvalSymlinks(hostPath)
	if _, notLink := os.Readlink(hostPath); err != nil || notLink != nil && !beside {
		return nil
	}
	script := linkedScript{dir: path.Dir(name), realDir: filepath.Dir(target)}
	if beside || resolvesLinks.MatchString(text) {
		script.named = namedPaths(script.dir, text)
		words := quotedString.FindAllString(text, -1)
		for _, m := range pathSuffix.FindAllStringSubmatch(text, -1) {
			words = append(words, m[1])
		}
		for _, word := range words {
			if word = strings.Trim(word, `"'`); path.IsAbs(word) || strings.Trim(word, "*?./") == "" {
				continue
			}
			there := filepath.Join(script.realDir, word)
			matches, _ := filepath.Glob(there) // none if it is malformed
			own, _ := filepath.Glob(filepath.Join(jobDir, script.dir, word))
			info, err := os.Stat(there)
			if (err != nil || info.IsDir() || !filepath.IsLocal(word)) &&
				len(matches) > 0 && len(own) == 0 && !slices.Contains(unsent, there) {
				unsent = append(unsent, there)
			}
		}
	}
	*l = append(*l, script)
	return unsent
}

// find returns the file of this machine that the job gets under a name. hidden is a file that it takes the place of, if any.
func (l linkedScripts) find(jobDir, name string) (hostPath, hidden string) {
	hostPath = filepath.Join(jobDir, filepath.FromSlash(name))
	for _, script := range l {
		inside, ok := strings.CutPrefix(name, script.dir+"/")
		if path.Ext(name) != ".py" && !slices.Contains(script.named, name) || !ok && script.dir != "." {
			continue
		}
		module := filepath.Join(script.realDir, filepath.FromSlash(inside))
		info, err := os.Stat(module)
		if err != nil || info.IsDir() {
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
