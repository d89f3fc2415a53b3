package flagjob

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// PipelineError is the cause of the error of Load and Build for a file with several jobs. Commands that can run those continue with Jobs.
type PipelineError struct{ Jobs []*sheaf.Job }

func (e *PipelineError) Error() string {
	return fmt.Sprintf("the file has %d jobs, but this command takes one\n`agent job plan` shows what all of them would run", len(e.Jobs))
}

// ApplyAll is like Apply for the jobs of a file. Each gets the values of the parameters that it declares.
func (f *Params) ApplyAll(jobs []*sheaf.Job) ([]*sheaf.Job, error) {
	if _, err := f.Values(); err != nil {
		return nil, err
	}
	declares := func(job *sheaf.Job, assignment string) bool {
		return slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.Name == assignedName(assignment) })
	}
	for _, a := range f.Assignments {
		if !slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return declares(job, a) }) {
			return nil, exit.Usagef("-param %s: no job declares this parameter\nto set a variable, write -var", assignedName(a))
		}
	}
	filled := make([]*sheaf.Job, len(jobs))
	for i, job := range jobs {
		own := Params{slices.DeleteFunc(slices.Clone(f.Assignments), func(a string) bool { return !declares(job, a) })}
		var err error
		if filled[i], err = own.Apply(job); err != nil {
			return nil, err
		}
	}
	return filled, nil
}

var (
	// pathWord matches what may be a file's name in a script: a word, or a quoted string with spaces.
	pathWord = regexp.MustCompile(`[^\s;|&()<>'"=:,{}\x60]+|"[^"\n]* [^"\n]*"|'[^'\n]* [^'\n]*'`)
	// pathSuffix matches a path after an expansion, as in $(dirname "$0")/a.sh and $PWD/a.sh.
	pathSuffix = regexp.MustCompile(`(?:[)}\x60]|\$\w+)"?/([^\s;|&()<>'"=:,{}\x60]+)`)
	// shortOptions matches the letters that a path may be attached to, as in -fa.awk.
	shortOptions = regexp.MustCompile(`^-[A-Za-z]{1,8}`)
	// moduleOption matches the module that Python runs.
	moduleOption = regexp.MustCompile(`(?:^|\s)-m\s+([\w.]+)`)
)

// attachScriptFiles adds the files next to a jobspec that the arguments of a task name, and those that these name or import in turn. The
// task finds them under their relative paths, and reuse compares them.
func (b *Builder) attachScriptFiles(j *sheaf.Job, t *sheaf.Task, src jobspec.Source) error {
	skip := append(linkNames(j, t), filepath.Base(src.Name)) // editing one job must not affect the others
	skip = append(skip, b.dir.linked...)
	args, _ := t.Config["args"].([]any)
	refs := references{root: src.Dir}
	refs.addCode(".", strings.Join(taskArgv(t), " "), callChain)
	for _, arg := range args {
		refs.addScript(".", strings.ReplaceAll(fmt.Sprint(arg), "$${", "${"), true)
	}
	refs.names = namedPaths(".", fmt.Sprintln(args...))
	for _, arg := range args {
		refs.names = append(refs.names, path.Clean(fmt.Sprint(arg)))
	}
	for _, env := range []map[string]string{t.Env, b.Env} {
		for _, value := range slices.Sorted(maps.Values(env)) {
			refs.names = append(refs.names, path.Clean(value))
		}
	}
	tried := map[string]bool{}
	tryGlob := func(glob string, guess bool) {
		skipped := func(name string) bool {
			return enclosing(skip, name) != "" || refs.creates(name, guess) || b.dir.withholds(name, glob, guess)
		}
		key := fmt.Sprint(guess, glob)
		isWanted := !tried[key] && filepath.IsLocal(glob) && glob != "." && !skipped(glob)
		if isWanted && !attachGlob(t, src.Dir, glob, skipped) && !guess {
			skip = append(skip, glob)
		}
		tried[key] = true
	}
	var linked linkedScripts
	journals := map[string]string{} // their paths on this machine
	for scanned := 0; ; {
		for ; scanned < len(t.Files); scanned++ {
			f := t.Files[scanned]
			database, _ := filepath.EvalSymlinks(filepath.Join(src.Dir, f.Path)) // the file may come from elsewhere
			for _, suffix := range sheaf.JournalSuffixes {
				if suffix != "-shm" && database != "" && isRegular(database+suffix) { // SQLite rebuilds that one
					refs.names, journals[f.Path+suffix] = append(refs.names, f.Path+suffix), database+suffix
				}
			}
			if hostPath := linked.find(src.Dir, f.Path); bytes.HasPrefix(f.Data, []byte("#!")) || isScript(hostPath) {
				linked.add(src.Dir, f.Path, string(f.Data))
				refs.addScript(path.Dir(f.Path), string(f.Data), scriptscan.IsShell(f.Path, string(f.Data)))
			} else if mayNameFiles(f.Path, f.Data) && !b.dir.IsSecret(f.Path) {
				refs.addText(path.Dir(f.Path), string(f.Data))
			}
		}
		if len(refs.names) == 0 { // globs and directories get the space that single files leave, and guesses come last
			switch {
			case len(refs.globs) > 0:
				tryGlob(refs.globs[0], false)
				refs.globs = refs.globs[1:]
			case len(refs.guesses) > 0:
				tryGlob(refs.guesses[0], true)
				refs.guesses = refs.guesses[1:]
			default:
				return nil
			}
			continue
		}
		name := refs.names[0]
		refs.names = refs.names[1:]
		top, _, _ := strings.Cut(name, "/")
		if !filepath.IsLocal(name) || slices.Contains(skip, top) || slices.Contains(skip, name) ||
			slices.ContainsFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == name }) {
			continue
		}
		hostPath := cmp.Or(journals[name], linked.find(src.Dir, name))
		switch info, err := os.Stat(hostPath); {
		case err != nil || !info.Mode().IsRegular():
		case info.Size() > jobspec.MaxFileBytes || inVirtualEnv(hostPath):
			skip = append(skip, name)
		default:
			files, err := readFiles(hostPath, name)
			if err != nil {
				return exit.Usagef("file %q of the job: %s", name, output.WithHint(err))
			}
			t.Files = append(t.Files, files[0])
		}
	}
}

var unquote = strings.NewReplacer(`"`, " ", "'", " ")

// namedPaths returns the paths that a script in dir may refer to, as files or as Python modules.
func namedPaths(dir, text string) []string {
	var words []string
	for _, match := range pathWord.FindAllString(text, -1) {
		inner := strings.Trim(match, `"'`)
		words = append(append(words, inner), pathWord.FindAllString(inner, -1)...)
		words = append(words, strings.Fields(unquote.Replace(inner))...) // quotes within quotes may pair up in another way
		for i := 2; i <= len(shortOptions.FindString(inner)); i++ {
			words = append(words, inner[i:])
		}
	}
	for _, m := range pathSuffix.FindAllStringSubmatch(text, -1) {
		words = append(words, m[1])
	}
	imports := scriptscan.MentionedImports(text)
	for _, m := range moduleOption.FindAllStringSubmatch(text, -1) {
		imports = append(imports, scriptscan.Import{Module: m[1]})
	}
	for _, i := range imports {
		words = append(words, i.Files(".", ".")...)
	}
	var paths []string
	for _, word := range words {
		if !path.IsAbs(word) {
			paths = append(paths, path.Clean(word), path.Join(dir, word))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
