package flagjob

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/resultdir"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/internal/pysite"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxUnseenNames is how many names the line about unseen files lists.
	maxUnseenNames = 4
	// maxResultEntries is how many entries of a directory are checked for the result folder of a job.
	maxResultEntries = 100
)

var (
	settingsName = regexp.MustCompile(`(?i)conf|settings|param|rc$|\.(env|ini|cfg|toml|ya?ml|json|properties)$`)
	// toolFile matches jobspecs, and the files of version control and of file managers.
	toolFile = regexp.MustCompile(`\.hcl$|^\.(git(|ignore|attributes|modules|keep|hub|lab-ci\.yml)|hgignore|sheafignore|DS_Store)$`)
)

// specDir is the directory of a jobspec. Its paths are slash-separated and relative to it.
type specDir struct {
	*project.Filter
	path     string
	local    bool                // the jobs are those of `agent run FILE`
	own      []string            // the jobspec, its files of variables, and -o
	data     []string            // the sources of the inputs of all jobs, and the names of their outputs
	programs []string            // the images and modules of all jobs
	jobs     []*sheaf.Job        // all of the file
	linked   []string            // the environments that exec tasks find as links
	withheld map[string][]string // by job: the data that it seems to name, but does not have under that path
}

func (b *Builder) newSpecDir(src jobspec.Source, jobs []*sheaf.Job, local bool) (*specDir, error) {
	filter, err := project.NewFilter(src.Dir)
	d := &specDir{Filter: filter, path: src.Dir, local: local, jobs: jobs, withheld: map[string][]string{}}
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
		for _, program := range upload.LocalPrograms(job) {
			d.programs = append(d.programs, relativeDir(src.Dir, upload.LocalPath(program)))
		}
		for _, out := range job.Outputs {
			d.data = append(d.data, out.Name)
		}
	}
	for _, p := range own {
		d.own = append(d.own, relativeDir(src.Dir, p))
	}
	if b.LinkEnvironments {
		entries, _ := os.ReadDir(src.Dir) // a shell would not find them either
		for _, e := range entries {
			if d.isEnvironment(e.Name()) {
				d.linked = append(d.linked, e.Name())
			}
		}
	}
	return d, err
}

// Environments returns the absolute paths of the environments that [Builder.LinkEnvironments] has found.
func (b *Builder) Environments() (dirs []string) {
	for _, name := range b.dir.linked {
		dirs = append(dirs, filepath.Join(b.dir.path, name))
	}
	return dirs
}

func (d *specDir) isEnvironment(p string) bool {
	return path.Base(p) == "node_modules" || pysite.IsEnvironment(filepath.Join(d.path, p))
}

// hasResults reports whether a directory is a result folder, or has that of a job.
func (d *specDir) hasResults(p string) bool {
	isResult := func(p string) bool { return resultdir.FilesUnder(p, p) != nil }
	dir, err := os.Open(filepath.Join(d.path, p))
	if err != nil {
		return false
	}
	defer dir.Close()
	entries, _ := dir.ReadDir(maxResultEntries) // it is then named
	return isResult(dir.Name()) ||
		slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.IsDir() && isResult(filepath.Join(dir.Name(), e.Name())) })
}

// table returns the file of a job's rows, or "".
func (d *specDir) table(job *sheaf.Job) string {
	if job.Split == nil || job.Split.Rows == nil || job.Split.Rows.File == "" {
		return ""
	}
	if file := job.Split.Rows.File; filepath.IsAbs(file) {
		return relativeDir(d.path, file)
	}
	return relativeDir(d.path, filepath.Join(d.path, job.Split.Rows.File))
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
	if !t.IsShell() {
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
	known := slices.Concat(d.own, d.programs, linkNames(job, &job.Task))
	for _, other := range d.jobs {
		known = append(known, d.table(other))
	}
	for _, p := range d.data {
		if !slices.Contains(d.withheld[job.Name], p) {
			known = append(known, p)
		}
	}
	for _, task := range job.Tasks() {
		for _, f := range task.Files {
			known = append(known, f.Path)
		}
	}
	for _, env := range d.linked {
		covered := slices.ContainsFunc(job.Task.Files, func(f sheaf.JobFile) bool { return strings.HasPrefix(f.Path, env+"/") })
		if job.Task.Driver == "exec" && !covered {
			known = append(known, env)
		}
	}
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
			case whole[p]:
			case isDir && d.isEnvironment(p):
				names = append(names, p+"/")
			case toolFile.MatchString(e.Name()) || d.Ignores(p, isDir):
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

// HintUnseen says in one line what the tasks do not see. Every run prints it, also if all is reused: no search finds computed paths.
func (b *Builder) HintUnseen(jobs []*sheaf.Job) {
	var clauses []string
	sent := slices.DeleteFunc(slices.Clone(jobs), func(job *sheaf.Job) bool { // those that are sent what they name
		return b.dir == nil || !b.dir.local && !job.Task.IsShell() || job.Task.Config[sheaf.WorkDirArgument] != nil
	})
	if len(sent) > 0 {
		linked, remedy := "", "write # NAME in the job's shell"
		for _, env := range b.dir.linked {
			linked += ", " + quoteName(env+"/")
		}
		if slices.ContainsFunc(sent, func(job *sheaf.Job) bool { return !job.Task.IsShell() }) {
			remedy = `add file "NAME" {} to the task`
		}
		clauses = append(clauses, fmt.Sprintf("tasks see only their inputs%s and the files that their job names%s; to send one, %s",
			linked, b.dir.listUnseen(sent), remedy))
	}
	if slices.ContainsFunc(sent, func(job *sheaf.Job) bool { return job.Reduce != nil }) {
		clauses = append(clauses, `a reduce gets the job's outputs, but not its inputs, env or files (add file "NAME" {} to its task)`)
	}
	if slices.ContainsFunc(sent, namesParent) {
		clauses = append(clauses, "nothing above the jobspec's directory is sent (for ../, write an absolute path)")
	}
	if slices.ContainsFunc(jobs, splitsResultByDirs) {
		clauses = append(clauses, "empty directories of outputs are not kept, so they get no task (write a file into each)")
	}
	if len(clauses) > 0 {
		b.UI.Notef("%s", strings.Join(clauses, "; "))
	}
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

// splitsResultByDirs reports whether the items of a job may be directories of another job's output. A name with an extension counts as a
// file's.
func splitsResultByDirs(job *sheaf.Job) bool {
	isResult := func(in sheaf.Input) bool { _, _, ok := sheaf.CutResult(in.Source); return ok && !in.Broadcast }
	if !splitsInput(job) || job.Split.Match == sheaf.MatchFiles || !slices.ContainsFunc(job.Inputs, isResult) {
		return false
	}
	glob := job.Split.Glob
	return job.Split.Match == sheaf.MatchDirs || strings.HasSuffix(glob, "/") || path.Ext(glob) == "" && !strings.Contains(glob, "**")
}

// listUnseen returns examples of what the jobs do not see, and counts the others. Of the names that another job has, it gives one.
func (d *specDir) listUnseen(jobs []*sheaf.Job) string {
	missing := map[string][]string{} // the jobs, by name
	used := map[string]bool{}        // the directories of the files that are sent
	for _, job := range jobs {
		for _, f := range job.Task.Files {
			used[path.Dir(f.Path)] = path.Dir(f.Path) != "."
		}
		for _, name := range d.unseen(job) {
			missing[name] = append(missing[name], job.Name)
		}
	}
	for _, other := range d.jobs { // those that -only leaves out
		if slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Name == other.Name }) {
			continue
		}
		for _, f := range other.Task.Files {
			delete(missing, f.Path)
		}
	}
	ranks := map[string]int{}
	for name, without := range missing {
		if strings.HasSuffix(name, "/") && d.hasResults(name) {
			continue
		}
		if ranks[name] = d.rank(name, used); len(without) < len(jobs) {
			ranks[name] += numRanks
		}
	}
	names := slices.SortedFunc(maps.Keys(ranks), func(a, b string) int { return cmp.Or(ranks[a]-ranks[b], strings.Compare(a, b)) })
	var shown []string
	for _, name := range names[:min(len(names), maxUnseenNames)] {
		if ranks[name] >= numRanks {
			shown = append(shown, fmt.Sprintf("%s (job %q)", quoteName(name), missing[name][0]))
			break
		}
		shown = append(shown, quoteName(name))
	}
	if len(shown) == 0 {
		return ""
	}
	list := ", not " + strings.Join(shown, ", ")
	if more := len(names) - len(shown); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}

// numRanks is the number of results of [specDir.rank].
const numRanks = 6

// rank orders unseen names. Those in used directories come first, then those that programs read without being told to.
func (d *specDir) rank(name string, used map[string]bool) int {
	base, isDir := path.Base(name), strings.HasSuffix(name, "/")
	return slices.Index([]bool{used[path.Dir(path.Clean(name))], isDir && d.isEnvironment(name), base[0] == '.',
		settingsName.MatchString(base), isDir, true}, true)
}

func quoteName(name string) string { return output.Escape(output.ShellQuote(name)) }
