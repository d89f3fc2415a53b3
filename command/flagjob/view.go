package flagjob

import (
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// maxUnseenNames is how many names a line about unseen files lists.
const maxUnseenNames = 4

var (
	settingsName = regexp.MustCompile(`(?i)conf|settings|param|rc$|\.(env|ini|cfg|toml|ya?ml|json|properties)$`)
	// toolFile matches the files of version control and of file managers.
	toolFile = regexp.MustCompile(`^\.(git(|ignore|attributes|modules|keep|hub|lab-ci\.yml)|hgignore|sheafignore|DS_Store)$`)
)

// specDir is the directory of a jobspec. Its paths are slash-separated and relative to it.
type specDir struct {
	*project.Filter
	path     string
	local    bool                // the jobs are those of `agent run FILE`
	own      []string            // the jobspec, its files of variables, and -o
	data     []string            // the sources of the inputs of all jobs, and the names of their outputs
	tables   []string            // the files of the rows of all jobs
	withheld map[string][]string // by job: the data that it seems to name, but does not have under that path
}

func (b *Builder) newSpecDir(src jobspec.Source, jobs []*sheaf.Job, local bool) (*specDir, error) {
	filter, err := project.NewFilter(src.Dir)
	d := &specDir{Filter: filter, path: src.Dir, local: local, withheld: map[string][]string{}}
	own := append([]string{filepath.Join(src.Dir, filepath.Base(src.Name)), b.ResultDir}, b.vars.files...)
	for _, job := range jobs {
		if b.ResultDir != "" { // it may be this directory
			own = append(own, filepath.Join(b.ResultDir, job.Name))
		}
		for _, in := range job.Inputs {
			if source, err := url.Parse(in.Source); err == nil && source.Scheme == "file" {
				d.data = append(d.data, relativeDir(src.Dir, filepath.FromSlash(source.Path)))
			}
		}
		if job.Split != nil && job.Split.Rows != nil && job.Split.Rows.File != "" {
			table := job.Split.Rows.File
			if !filepath.IsAbs(table) {
				table = filepath.Join(src.Dir, table)
			}
			d.tables = append(d.tables, relativeDir(src.Dir, table))
		}
		for _, out := range job.Outputs {
			d.data = append(d.data, out.Name)
		}
	}
	for _, p := range own {
		d.own = append(d.own, relativeDir(src.Dir, p))
	}
	return d, err
}

// withholds reports whether a match of a glob stays behind. A secret is sent only if a script spells out its path. A guess also leaves out
// what is ignored, and the data of the jobs.
func (d *specDir) withholds(job *sheaf.Job, name, glob string, guess bool) bool {
	if enclosing(d.own, name) != "" {
		return true
	}
	for p := name; p != "."; p = path.Dir(p) {
		if !guess && sheaf.PathWithin("/"+glob, "/"+globEscaper.Replace(p)) {
			break
		}
		if d.IsSecret(p) {
			return true
		}
		if info, err := os.Stat(filepath.Join(d.path, p)); guess && d.Ignores(p, err == nil && info.IsDir()) {
			return true
		}
	}
	data := enclosing(d.data, name)
	if guess && data != "" && !slices.Contains(d.withheld[job.Name], data) {
		d.withheld[job.Name] = append(d.withheld[job.Name], data)
	}
	return guess && data != ""
}

// enclosing returns the first of dirs that is a path or contains it, or "".
func enclosing(dirs []string, p string) string {
	for _, dir := range dirs {
		if dir != "" && sheaf.PathWithin("/"+p, "/"+dir) {
			return dir
		}
	}
	return ""
}

// linkNames returns the names under which a task finds its inputs and outputs in its working directory.
func linkNames(j *sheaf.Job, t *sheaf.Task) (names []string) {
	if !jobspec.IsShell(t) {
		return nil
	}
	for _, in := range j.Inputs {
		names = append(names, in.Name)
	}
	for _, out := range j.Outputs {
		names = append(names, out.Name)
	}
	return names
}

// unseen returns the entries that a job's task does not see, and that a user may expect it to. Directories end with a slash.
func (d *specDir) unseen(job *sheaf.Job) (names []string) {
	known := slices.Concat(d.own, linkNames(job, &job.Task))
	for _, p := range d.data {
		if !slices.Contains(d.withheld[job.Name], p) {
			known = append(known, p)
		}
	}
	for _, f := range job.Task.Files {
		known = append(known, f.Path)
	}
	known = append(known, d.tables...)
	whole, partial := map[string]bool{}, map[string]bool{}
	for _, p := range known {
		for whole[p] = true; path.Dir(p) != p; p = path.Dir(p) {
			partial[path.Dir(p)] = true
		}
	}
	var list func(dir string)
	list = func(dir string) {
		entries, _ := os.ReadDir(filepath.Join(d.path, dir)) // the task could not list it either
		for _, e := range entries {
			p, isDir := path.Join(dir, e.Name()), e.IsDir()
			if e.Type()&os.ModeSymlink != 0 {
				info, err := os.Stat(filepath.Join(d.path, p))
				isDir = err == nil && info.IsDir()
			}
			switch {
			case whole[p] || toolFile.MatchString(e.Name()) || d.Ignores(p, isDir):
			case isDir && partial[p]:
				list(p)
			case isDir:
				names = append(names, p+"/")
			default:
				names = append(names, p)
			}
		}
	}
	list(".")
	return names
}

// HintUnseen says which entries next to the jobspec the tasks of `agent run FILE` do not see. Every run prints it, because no search
// finds computed paths.
func (b *Builder) HintUnseen(jobs []*sheaf.Job) {
	if b.dir == nil || !b.dir.local || b.UI.Quiet {
		return
	}
	missing, remedy := map[string][]string{}, "name it in a comment of the job's shell: # NAME"
	hasScript := map[string]bool{} // which may compute a path
	for _, job := range jobs {
		hasScript[job.Name] = slices.ContainsFunc(job.Task.Files, isScriptFile)
		for _, name := range b.dir.unseen(job) {
			missing[name] = append(missing[name], job.Name)
		}
		if !jobspec.IsShell(&job.Task) {
			remedy = `add file "NAME" {} to the task`
		}
	}
	var byAll, bySome, lines []string
	for name, jobNames := range missing {
		if len(jobNames) == len(jobs) {
			byAll = append(byAll, name)
			continue
		}
		if base := path.Base(name); base[0] != '.' && !settingsName.MatchString(base) { // programs read those without being told to
			missing[name] = slices.DeleteFunc(jobNames, func(job string) bool { return !hasScript[job] || sentAsScript(jobs, name) })
		}
		if len(missing[name]) > 0 {
			bySome = append(bySome, name)
		}
	}
	if len(byAll) > 0 {
		lines = append(lines, "tasks do not see "+listUnseen(byAll, func(string) string { return "" }))
	}
	if len(bySome) > 0 {
		lines = append(lines, "some jobs do not see "+listUnseen(bySome, func(name string) string {
			if others := len(missing[name]) - 1; others > 0 {
				return fmt.Sprintf(" (%s and %d more)", missing[name][0], others)
			}
			return " (" + missing[name][0] + ")"
		}))
	}
	if len(lines) > 0 {
		b.UI.Hintf("%s; to send one, %s", strings.Join(lines, "\n"), remedy)
	}
	if slices.ContainsFunc(jobs, namesParent) {
		b.UI.Hintf("tasks see nothing above the jobspec's directory; for a file in ../, write its absolute path or make it an input")
	}
	if slices.ContainsFunc(jobs, splitsInput) {
		b.UI.Hintf("a task sees only its own files of a split input; for others, match them too and use group_by, or add a broadcast input")
	}
}

func isScriptFile(f sheaf.JobFile) bool { return scriptscan.IsScript(f.Path, string(f.Data)) }

// sentAsScript reports whether the jobs have a file, or some of a directory, and only as scripts that are not named like settings. The
// other jobs are not expected to need them.
func sentAsScript(jobs []*sheaf.Job, name string) (sent bool) {
	for _, job := range jobs {
		for _, f := range job.Task.Files {
			if f.Path == name || strings.HasSuffix(name, "/") && strings.HasPrefix(f.Path, name) {
				if !isScriptFile(f) || settingsName.MatchString(path.Base(f.Path)) {
					return false
				}
				sent = true
			}
		}
	}
	return sent
}

// namesParent reports whether the command of a job, or a file that it is sent, has a path that goes up.
func namesParent(job *sheaf.Job) bool {
	return scriptscan.NamesParent(fmt.Sprint(job.Task.Config)) ||
		slices.ContainsFunc(job.Task.Files, func(f sheaf.JobFile) bool { return scriptscan.NamesParent(string(f.Data)) })
}

func splitsInput(job *sheaf.Job) bool {
	return job.Split != nil && (job.Split.Glob != "" || job.Split.Combine != nil) &&
		slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool { return !in.Broadcast })
}

// listUnseen lists a few names, each with a note, and counts the others. Those that programs read without being told to come first.
func listUnseen(names []string, note func(name string) string) string {
	var ranks [4][]string
	for _, name := range names {
		rank := 3
		switch base := path.Base(name); {
		case base[0] == '.':
			rank = 0
		case settingsName.MatchString(base):
			rank = 1
		case strings.HasSuffix(name, "/"):
			rank = 2
		}
		ranks[rank] = append(ranks[rank], name)
	}
	var shown []string
	for _, rank := range ranks {
		slices.Sort(rank)
		for _, name := range rank[:min(len(rank), maxUnseenNames-len(shown))] {
			shown = append(shown, output.Escape(output.ShellQuote(name))+note(name))
		}
	}
	list := strings.Join(shown, ", ")
	if more := len(names) - len(shown); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}
