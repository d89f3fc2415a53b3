package flagjob

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

var (
	// ownDirectory matches the expansions that yield the working directory or that of the script.
	ownDirectory = regexp.MustCompile(`\b(PWD|pwd|dirname|BASH_SOURCE)\b|^\$\{0%`)
	globEscaper  = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "{", `\{`)
	globStars    = regexp.MustCompile(`\*+`)
)

// scriptGlobs returns the words of a shell script in dir as globs, without those that it only prints or writes to, and the directories that
// it creates. Other text has none.
func scriptGlobs(dir, text string) (globs, created []string) {
	file, err := shellscript.Parse(text)
	if err != nil {
		return nil, nil
	}
	ignored := map[*syntax.Word]bool{}
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Redirect:
			ignored[n.Word], ignored[n.Hdoc] = n.Op != syntax.RdrIn, true
		case *syntax.CaseItem:
			for _, w := range n.Patterns {
				ignored[w] = true
			}
		case *syntax.ParamExp:
			return false
		case *syntax.CallExpr:
			for i, w := range n.Args {
				switch command := n.Args[0].Lit(); {
				case i == 0:
					ignored[w] = len(n.Args) > 1
				case command == "mkdir":
					created = append(created, path.Clean(wordGlob(text, w.Parts, "", false)))
				case command == "echo" || command == "printf":
					ignored[w] = !strings.ContainsAny(w.Lit(), "*?")
				}
			}
		case *syntax.Word:
			glob := globStars.ReplaceAllString(wordGlob(text, n.Parts, "", false), "*")
			if strings.HasPrefix(glob, "-") {
				_, glob, _ = strings.Cut(glob, "=")
			}
			if !ignored[n] && !path.IsAbs(glob) && strings.Trim(glob, "*?./") != "" { // a bare * means the task's own files
				globs = append(globs, path.Clean(glob), path.Join(globEscaper.Replace(dir), glob))
			}
		}
		return true
	})
	return globs, created
}

// wordGlob appends parts of a word to a glob. An expansion after a directory matches any name; elsewhere it makes the glob absolute, since
// it may be any path.
func wordGlob(text string, parts []syntax.WordPart, glob string, quoted bool) string {
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			if quoted {
				glob += globEscaper.Replace(part.Value)
			} else {
				glob += part.Value
			}
		case *syntax.SglQuoted:
			glob += globEscaper.Replace(part.Value)
		case *syntax.DblQuoted:
			glob = wordGlob(text, part.Parts, glob, true)
		default:
			switch {
			case glob == "" && ownDirectory.MatchString(text[part.Pos().Offset():min(int(part.End().Offset()), len(text))]):
				glob = "."
			case strings.Contains(glob, "/"):
				glob += "*"
			default:
				glob = "/"
			}
		}
	}
	return glob
}

// attachGlob adds the files and directories in dir that match a glob. It adds none, and returns false, if the task cannot take them all.
func attachGlob(t *sheaf.Task, dir, glob string, skipped func(name string) bool) bool {
	files, size := slices.Clone(t.Files), 0
	for _, f := range files {
		size += len(f.Data)
	}
	add := func(name string, _ fs.DirEntry) error {
		hostPath := filepath.Join(dir, filepath.FromSlash(name))
		if skipped(name) {
			return nil
		}
		found, err := readFiles(hostPath, name)
		if err != nil || len(found) == 0 || inVirtualEnv(hostPath) {
			return fs.ErrInvalid
		}
		for _, f := range found {
			if !skipped(f.Path) && fileIndex(files, f.Path) < 0 {
				files = append(files, f)
				size += len(f.Data)
			}
		}
		if len(files) > len(t.Files) && (len(files) > jobspec.MaxFiles || size > jobspec.MaxFileBytes) {
			return fs.ErrInvalid
		}
		return nil
	}
	if !doublestar.ValidatePattern(glob) {
		return true // it names nothing
	}
	if err := doublestar.GlobWalk(os.DirFS(filepath.Clean(dir)), glob, add, doublestar.WithNoHidden()); err != nil {
		return false
	}
	t.Files = files
	return true
}

// relativeDir returns the slash-separated path of a directory below base, or "" if it is not there.
func relativeDir(base, dir string) string {
	absBase, _ := hostpath.Abs(base) // Rel fails if this does
	absDir, _ := hostpath.Abs(dir)
	rel, err := filepath.Rel(absBase, absDir)
	if dir == "" || err != nil || rel == "." || !filepath.IsLocal(rel) {
		return ""
	}
	return filepath.ToSlash(rel)
}
