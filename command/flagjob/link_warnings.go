package flagjob

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// treeProgram is a program that takes a symbolic link to a directory for a file. The patterns match its arguments, each after a space.
type treeProgram struct {
	affected, follows *regexp.Regexp
	flag              string
	hasTarget         bool // as its last argument, where a link is followed
}

var treePrograms = map[string]treeProgram{
	"find":  {regexp.MustCompile(``), regexp.MustCompile(` -([LH]|follow)\b`), "-L", false},
	"du":    {regexp.MustCompile(``), regexp.MustCompile(` -\w*[LHD]| --dereference`), "-L", false},
	"ls":    {regexp.MustCompile(` -\w*l`), regexp.MustCompile(` -\w*[LHd]| --dereference`), "-L", false},
	"cp":    {regexp.MustCompile(` -\w*[rRa]| --(recursive|archive)`), regexp.MustCompile(` -\w*[LH]| --dereference`), "-L", true},
	"rsync": {regexp.MustCompile(``), regexp.MustCompile(` -\w*[Lk]| --copy-(dir|unsafe-)?links`), "-L", true},
	"grep":  {regexp.MustCompile(` -[a-zA-Z]*r| --recursive`), regexp.MustCompile(` -[a-zA-Z]*R| --dereference`), "-R", false},
	"rg":    {regexp.MustCompile(``), regexp.MustCompile(` -[a-zA-Z]*L| --(follow|version)`), "-L", false},
	"tar": {regexp.MustCompile(`(^ | -)[a-zA-Z]*[cru]| --(create|append|update)`),
		regexp.MustCompile(`(^ | -)[a-zA-Z]*h| --dereference| -C| --directory`), "-h", false},
}

var (
	// resolvesPath matches a call that yields a path without links. aboutItself matches comments, and lines about a script's own file.
	resolvesPath = regexp.MustCompile(`\bresolve\(\)|\brealpath\b|\breadlink -[fem]\b|\bnormalizePath\b`)
	aboutItself  = regexp.MustCompile(`(?m)^.*(__file__|\$\{?0|BASH_SOURCE|argv\[0\]).*|(^|\s)#.*`)
	// repositoryQueries are the commands of git that ask about the repository around the working directory.
	repositoryQueries = []string{"branch", "describe", "diff", "log", "ls-files", "rev-list", "rev-parse", "show", "status"}
)

// resolveWarnings warns if a script of a task may look for the real place of an input's file.
func resolveWarnings(job *sheaf.Job, t *sheaf.Task) []string {
	if !slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool { return strings.HasPrefix(in.Source, "file:") }) {
		return nil
	}
	scripts := []string{taskArgv(t)[2]}
	for _, f := range t.Files {
		if text := string(f.Data); scriptscan.IsScript(f.Path, text) {
			scripts = append(scripts, text)
		}
	}
	call := resolvesPath.FindString(aboutItself.ReplaceAllString(strings.Join(scripts, "\n"), ""))
	if call == "" {
		return nil
	}
	return []string{fmt.Sprintf("job %q: for a file of an input, %s gives a temporary path, not its real place\n"+
		"if the job needs the name of that place or the files beside it, make the real directory an input", job.Name, call)}
}

// linkWarnings warns about commands in the scripts of a task that get an input or output as a link which they do not follow, that resolve
// such a link, or that expect the project's repository.
func linkWarnings(job *sheaf.Job, t *sheaf.Task) (warnings []string) {
	links := linkNames(job, t)
	if len(links) == 0 {
		return nil
	}
	warnings = resolveWarnings(job, t)
	scripts := []string{strings.ReplaceAll(taskArgv(t)[2], "$${", "${")}
	for _, f := range t.Files {
		if text := string(f.Data); scriptscan.IsShell(f.Path, text) {
			scripts = append(scripts, text)
		}
	}
	for _, text := range scripts {
		file, err := shellscript.Parse(text)
		if err != nil {
			continue
		}
		moved := false // to another directory
		piped := map[*syntax.Stmt]bool{}
		syntax.Walk(file, func(n syntax.Node) bool {
			if pipe, ok := n.(*syntax.BinaryCmd); ok && (pipe.Op == syntax.Pipe || pipe.Op == syntax.PipeAll) {
				piped[pipe.Y] = true
			}
			stmt, ok := n.(*syntax.Stmt)
			if !ok {
				return true
			}
			call, ok := stmt.Cmd.(*syntax.CallExpr)
			if !ok || len(call.Args) == 0 {
				return true
			}
			var args []string
			for _, w := range call.Args {
				args = append(args, wordGlob(text, w.Parts, "", false))
			}
			name := path.Base(args[0])
			moved = moved || name == "cd" || name == "pushd"
			if name == "git" && !moved && len(args) > 1 && slices.Contains(repositoryQueries, args[1]) {
				warnings = append(warnings, fmt.Sprintf("job %q: git finds no repository in the directory of a task\n"+
					"write git -C with the project's absolute path, or pass the value with -var", job.Name))
			}
			if name == "rg" && (piped[stmt] || slices.ContainsFunc(stmt.Redirs, isInput)) {
				return true
			}
			if p, ok := treePrograms[name]; ok {
				if link := p.unfollowed(name, args[1:], links, !moved); link != "" {
					warnings = append(warnings, fmt.Sprintf("job %q: %s does not see the files in %q, which is a symbolic link\n"+
						"add %s to %s", job.Name, name, link, p.flag, name))
				}
			}
			return true
		})
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}

// HintLinks prints the [PathAdvice] for jobs whose runs are not followed as a pipeline.
func (b *Builder) HintLinks(jobs []*sheaf.Job) {
	if clauses := PathAdvice(jobs, false); len(clauses) > 0 {
		b.UI.Hintf("%s", strings.Join(clauses, "; "))
	}
}

// PathAdvice says how the paths and values in shell jobs differ from a shell's, because linkWarnings cannot see into variables and
// programs. local means `agent run FILE`.
func PathAdvice(jobs []*sheaf.Job, local bool) (clauses []string) {
	var links, split, pieces bool
	var paths []string
	var whole string
	for _, job := range jobs {
		whole = cmp.Or(whole, splittableReference(job))
		pieces = pieces || splitsInput(job) && job.Split.Records != "" && (local || job.Task.IsShell())
		split = split || splitsInput(job) && (local || job.Task.IsShell())
		links = links || job.Task.IsShell() && len(job.Inputs) > 0
		if !job.Task.IsShell() && (!local || job.Task.Driver != "exec") { // without root, exec has no mounts either
			continue
		}
		for _, name := range []string{"item.path", "item.stem", "item.dir"} {
			if ref := "${" + name + "}"; splitsInput(job) && sheaf.RefersTo(&job.Task, name) && !slices.Contains(paths, ref) {
				paths = append(paths, ref)
			}
		}
	}
	if links {
		clauses = append(clauses, "inputs and outputs are links (search NAME/, or find -L)")
	}
	if len(paths) > 0 {
		clauses = append(clauses, strings.Join(paths, " or ")+" is a temporary path (in results, use ${item.name})")
	}
	if split {
		clauses = append(clauses, "a task sees only its own files of a split input (use group_by or broadcast)")
	}
	if pieces {
		clauses = append(clauses, "with records, a.fq.gz arrives decompressed, as pieces such as a.000000.fq (use ${item.path})")
	}
	if whole != "" {
		clauses = append(clauses, whole+" is one word and no pattern, even unquoted (to split or match, write x="+whole+" and use $x)")
	}
	return clauses
}

func isInput(r *syntax.Redirect) bool { return strings.HasPrefix(r.Op.String(), "<") }

// unfollowed returns the first of links that a call reads without following it, or "". In the working directory, "." contains them all.
func (p treeProgram) unfollowed(program string, args, links []string, inWorkDir bool) string {
	line := " " + strings.Join(args, " ")
	if !p.affected.MatchString(line) || p.follows.MatchString(line) {
		return ""
	}
	if p.hasTarget && len(args) > 0 {
		args = args[:len(args)-1]
	}
	if program == "find" { // its expression follows the paths
		if i := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }); i >= 0 {
			args = args[:i]
		}
		if len(args) == 0 {
			args = []string{"."}
		}
	}
	searches := program == "grep" || program == "rg" // they follow the links that they are given
	if searches {
		args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") })
		if args = args[min(1, len(args)):]; len(args) == 0 { // the first is the pattern
			args = []string{"."}
		}
	}
	for _, arg := range args {
		if name := strings.TrimPrefix(arg, "./"); slices.Contains(links, name) && !searches {
			return name
		}
		if (arg == "." || arg == "./") && inWorkDir && program != "ls" {
			return links[0]
		}
	}
	return ""
}
