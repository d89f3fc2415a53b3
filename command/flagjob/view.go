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
	"github.com/sheaf-run/agent/command/resultdir"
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
	results  []string            // without -o: the directories that earlier runs were written to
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
	if b.ResultDir == "" {
		d.results = findResults(src.Dir, jobs)
	}
	return d, err
}

// findResults returns the entries of dir that are result folders, or have one of a job.
func findResults(dir string, jobs []*sheaf.Job) (names []string) {
	isResult := func(p string) bool { return resultdir.FilesUnder(p, p) != nil }
	entries, _ := os.ReadDir(dir) // nor are they reported then
	for _, e := range entries {
		p := filepath.Join(dir, e.Name())
		if e.IsDir() && (isResult(p) || slices.ContainsFunc(jobs, func(j *sheaf.Job) bool { return isResult(filepath.Join(p, j.Name)) })) {
			names = append(names, e.Name())
		}
	}
	return names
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
	known := slices.Concat(d.own, d.results, linkNames(job, &job.Task))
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

// HintUnseen says which entries next to the jobspec the tasks do not see, for the jobs that are sent what they name. Every run prints it,
// because no search finds computed paths.
func (b *Builder) HintUnseen(jobs []*sheaf.Job) {
	if b.dir == nil || b.UI.Quiet {
		return
	}
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(job *sheaf.Job) bool { return !b.dir.local && !job.Task.IsShell() })
	unseen, count, remedy := make([][]string, len(jobs)), map[string]int{}, "name it in a comment of the job's shell: # NAME"
	var byAll, lines []string
	for i, job := range jobs {
		unseen[i] = b.dir.unseen(job)
		for _, name := range unseen[i] {
			if count[name]++; count[name] == len(jobs) {
				byAll = append(byAll, name)
			}
		}
		if !job.Task.IsShell() {
			remedy = `add file "NAME" {} to the task`
		}
	}
	if len(byAll) > 0 {
		lines = append(lines, "tasks do not see "+listUnseen(byAll))
	}
	for i, job := range jobs {
		if names := slices.DeleteFunc(unseen[i], func(name string) bool { return count[name] == len(jobs) }); len(names) > 0 {
			lines = append(lines, fmt.Sprintf("job %q does not see %s", job.Name, listUnseen(names)))
		}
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

// namesParent reports whether the command of a job, or a file that it is sent, has a path that goes up.
func namesParent(job *sheaf.Job) bool {
	return scriptscan.NamesParent(fmt.Sprint(job.Task.Config)) ||
		slices.ContainsFunc(job.Task.Files, func(f sheaf.JobFile) bool { return scriptscan.NamesParent(string(f.Data)) })
}

func splitsInput(job *sheaf.Job) bool {
	return job.Split != nil && (job.Split.Glob != "" || job.Split.Combine != nil) &&
		slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool { return !in.Broadcast })
}

// listUnseen lists a few names, and counts the others. Those that programs read without being told to come first.
func listUnseen(names []string) string {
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
			shown = append(shown, output.Escape(output.ShellQuote(name)))
		}
	}
	list := strings.Join(shown, ", ")
	if more := len(names) - len(shown); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}
