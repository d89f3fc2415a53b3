package run

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/pysite"
)

var (
	// toolVariable matches the variables that interpreters and common tools read, and that can change results.
	toolVariable = regexp.MustCompile(`^(PYTHON(PATH|HOME|HASHSEED|OPTIMIZE|UTF8|IOENCODING|WARNINGS|SAFEPATH|USERBASE|NOUSERSITE)|` +
		`PERL(5\w+|LIB|_UNICODE|_HASH_SEED)|R_(LIBS|PROFILE|ENVIRON)\w*|NODE_(PATH|OPTIONS|ENV)|RUBY(LIB|OPT)|JULIA_(LOAD_PATH|PROJECT)|` +
		`(MATLAB|AWK|CLASS|LUA_C?|LD_LIBRARY_)PATH|LD_PRELOAD|JAVA_TOOL_OPTIONS|POSIXLY_CORRECT|SOURCE_DATE_EPOCH)$`)
	setsPath    = regexp.MustCompile(`\bPATH=`)
	programWord = regexp.MustCompile(`[\w./+-]+`)
)

// implicitVariables returns the caller's variables that tasks may read although no code names them: those of tools, and those with a
// path in the project. own has those that tasks get.
func implicitVariables(own map[string]string) []string {
	return slices.DeleteFunc(envvar.Take(nil).Changed(os.Environ(), own), func(name string) bool { // none of a login
		_, inProject := relativePaths(os.Getenv(name))
		return os.Getenv(name) == "" || !variableName.MatchString(name) || envvar.IsAmbient(name) ||
			!inProject && !toolVariable.MatchString(name)
	})
}

// relativePaths makes those paths of a list relative that are in the working directory, and reports whether there are any. A directory
// with the user's home does not count: most variables of a login point there.
func relativePaths(list string) (relative string, found bool) {
	typed, _ := os.Getwd() // without one, nothing is in it
	resolved, _ := filepath.EvalSymlinks(typed)
	home, _ := os.UserHomeDir()
	if p, err := filepath.Rel(typed, home); err == nil && filepath.IsLocal(p) {
		return list, false
	}
	paths := filepath.SplitList(list)
	for i, name := range paths {
		if filepath.IsLocal(name) && strings.Contains(name, "/") && project.Exists(name) {
			found = true
		}
		for _, dir := range []string{typed, resolved} {
			if p, err := filepath.Rel(dir, name); err == nil && filepath.IsLocal(p) {
				paths[i], found = filepath.ToSlash(p), true
			}
		}
	}
	return strings.Join(paths, ":"), found
}

// envArgument returns the argument of -env with which a variable means for tasks what it means here.
func (t *clusterTarget) envArgument(name string) string {
	if value, found := relativePaths(os.Getenv(name)); found && value != os.Getenv(name) && t.uploadsFiles() {
		return output.Escape(output.ShellQuote(name + "=" + value))
	}
	return name
}

// warnOwnPrograms warns if the texts name a program that the caller's PATH finds in the project.
func (t *clusterTarget) warnOwnPrograms(texts []string) {
	_, set := t.command.Env()["PATH"]
	if slices.ContainsFunc(t.command.Typed(), setsPath.MatchString) ||
		!t.uploadsFiles() && (set || slices.Contains(t.taskFlags.envText, "PATH")) {
		return
	}
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		relative, found := relativePaths(dir)
		if !found && !filepath.IsLocal(dir) || pysite.IsEnvironment(filepath.Dir(dir)) { // that has its own hint
			continue
		}
		remedy := "add -env PATH"
		if t.uploadsFiles() {
			remedy = "write its path, or make the command a script in single quotes that begins with: export PATH=$PWD/" +
				output.Escape(output.ShellQuote(relative)) + ":$PATH;"
		}
		words := programWord.FindAllString(strings.Join(texts, "\n"), -1)
		if set { // shells search its relative directories, but nodes do not
			words = t.command.Typed()[:1]
		}
		programs, _ := os.ReadDir(dir) // it need not exist
		for _, p := range programs {
			if file, _ := exec.LookPath(p.Name()); file == filepath.Join(dir, p.Name()) && slices.Contains(words, p.Name()) {
				t.updateConditions(func(c *conditions) { c.Variables = append(c.Variables, "PATH") })
				t.warnLack(fmt.Sprintf("%q is %q in your PATH, but tasks look for it among the programs of their node\n%s",
					p.Name(), filepath.Join(relative, p.Name()), remedy))
				return
			}
		}
	}
}
