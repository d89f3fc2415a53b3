package split

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/internal/shellscript"
)

// maxExpandedBytes bounds what the values of variables add to one script.
const maxExpandedBytes = 1 << 20

var (
	// variableUse matches $A, ${A} and ${A:-b}, with the quote that ends "$A"/b; or ~/ at the start of a word.
	variableUse = regexp.MustCompile(`\$+(?:(\w+)|\{(\w+)(?::?[-?][^}]*)?\})("/)?|(^|[\s=:<>(;|&"'])~/`)
	// taskVariables have other values in a task than in the environment that it inherits, or are searched separately.
	taskVariables = []string{"PWD", "OLDPWD", "TMPDIR", "PATH", "_"}
	// bracedPath matches an absolute path with alternatives, as in /ref.{fa,fai} and /r{1..2}, after the character before it.
	bracedPath = regexp.MustCompile(`(?:^|[\s=<("])/(?:\\[ ()&]|[^\s;|&()<>'"])*\{[^\s{}]*(?:,|\.\.)[^\s;|&()<>'"]*`)
	// variableName matches a word, and what makes it the start of a longer path, as in "$A"/b.
	variableName = regexp.MustCompile(`(\w+)(\}?"?/)?`)
	// rootedString matches a string with a path from the root or the home directory.
	rootedString = regexp.MustCompile(`"(~?/[^"\s]+)"`)
	pathEscaper  = strings.NewReplacer(" ", `\ `, "(", `\(`, ")", `\)`, "&", `\&`)
)

// searchExpanded searches scripts again with the values of their variables. It comes last, so that it changes the digest only if it finds
// further files.
func (p *programScanner) searchExpanded(ctx context.Context, searched []script) error {
	for _, name := range p.skipped {
		delete(p.checked, name)
	}
	p.scripts = searched
	for i := 0; i < len(p.scripts); i++ {
		s := p.scripts[i]
		content := p.expandBraces(p.expand(s.content))
		if content == s.content && i < len(searched) {
			continue
		}
		for _, m := range assignedPath.FindAllStringSubmatch(content, -1) {
			p.mayWrite[m[1]] = true
		}
		if err := p.search(ctx, script{path: s.path, content: content, words: words(content), expanded: true}); err != nil {
			return err
		}
	}
	return nil
}

// addFunctions hashes the inherited functions of bash that a script names, and queues them as scripts.
func (p *programScanner) addFunctions(s script) {
	for _, assignment := range slices.Sorted(slices.Values(p.sources.TaskEnv)) {
		variable, body, _ := strings.Cut(assignment, "=")
		name, isFunction := strings.CutPrefix(strings.TrimSuffix(variable, "%%"), "BASH_FUNC_")
		if isFunction && !p.hashed[variable] && slices.Contains(s.words, name) {
			p.hashed[variable] = true
			_, _ = fmt.Fprintf(p.sum, "%q\n", assignment) // never fails
			p.noteTargets(strings.TrimPrefix(body, "()"))
			p.scripts = append(p.scripts, script{content: body, words: words(body)})
		}
	}
}

// addVariables hashes the inherited variables that the job or one of its functions spells out.
func (p *programScanner) addVariables(s script) {
	if p.sources.TaskEnv == nil || s.path != "" || s.expanded {
		return
	}
	for _, name := range envvar.Compared(s.content) {
		_, own := p.job.Task.Env[name]
		if value, set := p.lookupEnv(name); set && !own {
			_, _ = fmt.Fprintf(p.sum, "$%s=%q\n", name, value) // never fails
		}
	}
}

// noteVariableDirs notes the directories in the inherited variables that a script names in any language, or that its interpreter reads.
// The search cannot follow them.
func (p *programScanner) noteVariableDirs(s script) {
	if p.sources.TaskEnv == nil {
		return
	}
	seen := map[string]bool{"HOME": true}
	for _, m := range variableName.FindAllStringSubmatch(s.content, -1) {
		name := cmp.Or(scriptscan.ModulePathVariables[m[1]], m[1])
		if _, own := p.job.Task.Env[name]; own || m[2] != "" || seen[name] || slices.Contains(taskVariables, name) {
			continue
		}
		seen[name] = true
		value, _ := p.lookupEnv(name)
		for _, dir := range absoluteDirs(value) {
			if info, err := p.sources.StatHost(dir); err == nil && info.IsDir() && !isSystemPath(dir) {
				p.checked[path.Clean(dir)] = true
				p.noteDir(path.Clean(dir))
			}
		}
	}
}

// warnJoined warns about the paths that a script joins from parts, as in Path.home() / "a". Stored fingerprints lack these files.
func (p *programScanner) warnJoined(s script) {
	for _, m := range rootedString.FindAllStringSubmatch(scriptscan.JoinPaths(s.content, "."), maxTextEntries) {
		if strings.Contains(s.content, m[1]) {
			continue
		}
		name := path.Clean(unescaper.Replace(p.expand(m[1])))
		switch info, err := p.sources.StatHost(name); {
		case err != nil || isSystemPath(name) || isMounted(p.job, name) || p.hashed[name]:
		case info.IsDir():
			p.checked[name] = true
			p.noteDir(name)
		default:
			p.warn(untrackedWarning, name)
		}
	}
}

// expandBraces replaces absolute paths with braces by their alternatives, for the tasks of a shell. For others it only warns, because
// their stored fingerprints lack these files.
func (p *programScanner) expandBraces(content string) string {
	added := 0
	return bracedPath.ReplaceAllStringFunc(content, func(match string) string {
		before, rest, _ := strings.Cut(match, "/")
		if added > maxExpandedBytes {
			return match
		}
		names := shellscript.Braces("/" + rest)
		list := strings.Join(names, " ")
		if added += len(list); p.sources.TaskEnv != nil {
			return before + list
		}
		if slices.ContainsFunc(names, func(name string) bool {
			name = path.Clean(unescaper.Replace(name))
			info, err := p.sources.StatHost(name)
			return err == nil && info.Mode().IsRegular() && !p.hashed[name] && !isSystemPath(name) && !isMounted(p.job, name)
		}) {
			p.warn(untrackedWarning, "/"+rest)
		}
		return match
	})
}

// expand replaces ~/ and the variables whose values are known: those of the task, and absolute paths that earlier lines assign.
func (p *programScanner) expand(content string) string {
	assigned, added := map[string]string{}, 0
	replace := func(use string) string {
		m := variableUse.FindStringSubmatch(use)
		name, before, after := m[1]+m[2], m[4], strings.TrimPrefix(m[3], `"`)
		if name == "" {
			name, after = "HOME", "/"
		}
		value, known := assigned[name]
		if !known && !slices.Contains(taskVariables, name) {
			value, known = p.lookupEnv(name)
			if !known && name == "HOME" { // the driver passes on that of the agent
				value, known = os.LookupEnv(name)
			}
			if strings.HasPrefix(value, "/") {
				value = pathEscaper.Replace(value)
			}
		}
		if added += len(value); !known || added > maxExpandedBytes {
			return use
		}
		return before + value + after
	}
	var b strings.Builder
	for line := range strings.Lines(content) {
		for statement := range strings.SplitAfterSeq(line, ";") {
			statement = variableUse.ReplaceAllStringFunc(statement, replace)
			for _, m := range assignedPath.FindAllStringSubmatch(statement, -1) {
				name, _, _ := strings.Cut(strings.TrimLeft(m[0], " \t\r\n;"), "=")
				assigned[name] = m[1]
			}
			b.WriteString(statement)
		}
	}
	return b.String()
}
