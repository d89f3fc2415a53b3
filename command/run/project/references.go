package project

import (
	"cmp"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

var (
	makefiles = []string{"GNUmakefile", "makefile", "Makefile"}
	// runner matches the programs that find code in the project that the command does not name.
	runner = regexp.MustCompile(`^(g?make|python[\d.]*|pytest|tox|nox|uv|poetry|pixi|node|np[mx]|yarn|pnpm|bun|deno|R|Rscript|julia|perl|` +
		`ruby|rake|bundle|just|snakemake|nextflow|dvc|jupyter|papermill|quarto|cmake|ninja|cargo|go)$`)
	nodeImport = regexp.MustCompile(`\b(?:require|import|from)[ (]*["']([^"']+)["']`)
	// repositoryUse matches the calls of Git that need a repository, in a shell or as a list of strings.
	repositoryUse = regexp.MustCompile(`\bgit["', ]+(--?[\w-]+["', ]+)*(describe|rev-(parse|list)|(short)?log|status|diff|show|` +
		`ls-(files|tree)|tag|branch|blame|grep|archive|symbolic-ref|cat-file|add|commit)\b`)
	// findHere matches a search of the whole working directory, and captures the pattern for names, if there is one.
	findHere = regexp.MustCompile(`\bfind +\./?(?:\s|$)|\bf?walk\(["']\./?["']|"\."\.walk\(|` +
		`"\."\.(?:rglob\(|glob\(["']\*\*/)["']?([\w*?.-]*)["']`)
	// parentOf matches how languages get the directory of a file, and ownPath how a script names itself.
	parentOf = regexp.MustCompile(`\bdirname\b|\.parent\b|%/\*\}`)
	ownPath  = regexp.MustCompile(`\$\{?0|BASH_SOURCE|__file__|__FILE__`)
	removal  = regexp.MustCompile(`^[@-]*rm [^;&|]*$`)
)

// RunsCode reports whether the command may run code of the project. Call it after CheckScripts.
func (t *Tree) RunsCode() bool { return t.runsCode }

// ListsParent reports whether the command or a script lists the directory of a file, probably its item. Call it after CheckScripts.
func (t *Tree) ListsParent() bool { return t.listsParent }

// impliedScripts returns the paths that the programs among the words may read by convention.
func impliedScripts(words []string) (paths []string) {
	for i, word := range words {
		switch name := path.Base(word); {
		case name == "make" || name == "gmake":
			paths = append(paths, makefiles...)
		case strings.HasPrefix(name, "python"): // with -m
			for _, module := range words[i+1:] {
				p := strings.ReplaceAll(module, ".", "/")
				paths = append(append(paths, scriptscan.ModuleFiles(path.Join(".", p))...), scriptscan.ModuleFiles(path.Join("src", p))...)
			}
		}
	}
	return paths
}

// checkNodeImports returns the files that a line of JavaScript in dir may import, and notes packages that stay behind.
func (t *Tree) checkNodeImports(line, dir string) (paths []string) {
	for _, m := range nodeImport.FindAllStringSubmatch(line, -1) {
		if p := path.Join(dir, m[1]); m[1][0] == '.' {
			paths = append(paths, p, p+".js", p+".ts", p+"/index.js")
		} else {
			t.checkToolDir(path.Join("node_modules", m[1]))
		}
	}
	return paths
}

// CheckLine notes what a command, or a line of a script, uses without naming it. several says that tasks have different items.
func (t *Tree) CheckLine(line string, several bool) {
	t.listsParent = t.listsParent || lister.MatchString(line) && parentOf.MatchString(line) && !ownPath.MatchString(line)
	if m := findHere.FindStringSubmatch(line); several && m != nil {
		if p := t.ownFile(cmp.Or(m[1], "*")); p != "" {
			t.unseenByScripts.add(".")
			t.unseen = append(t.unseen, p)
		}
	}
	if !repositoryUse.MatchString(line) {
		return
	}
	for up := range t.depth() + 1 {
		if dir := strings.Repeat("../", up); hasMarker(t.local(dir), ".git") {
			t.checkToolDir(dir + ".git")
			return
		}
	}
}

// ownFile returns a file in or below the working directory whose name matches a glob, and that only some tasks get, or "".
func (t *Tree) ownFile(glob string) string {
	for p, e := range t.entries {
		if e.layer != Own || levelsUp(p) > 0 {
			continue
		}
		if ok, _ := path.Match(glob, path.Base(p)); ok { // a malformed one names nothing
			return p
		}
	}
	return ""
}

// checkToolDir notes for Warnings if a path exists, but stays behind with one of toolDirs.
func (t *Tree) checkToolDir(p string) {
	names := strings.Split(p, "/")
	i := slices.IndexFunc(names, func(name string) bool { return slices.Contains(toolDirs, name) })
	if _, sent := t.entries[p]; sent || i < 0 {
		return
	}
	dir := path.Join(names[:i+1]...)
	if _, err := os.Lstat(t.local(p)); err == nil &&
		!slices.ContainsFunc(t.rules, func(r *rules) bool { return r.forbids(t.local(dir), true) }) {
		t.usedToolDirs.add(dir)
	}
}
