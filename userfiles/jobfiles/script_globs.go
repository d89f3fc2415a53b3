package jobfiles

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	// ownDirectory matches the expansions that yield the working directory or that of the script.
	ownDirectory = lazy.Regexp(`\b(PWD|pwd|dirname|BASH_SOURCE)\b|^\$\{0%`)
	globEscaper  = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "{", `\{`)
	globStars    = lazy.Regexp(`\*+`)
)

// errCannotAttach ends the walk of a glob whose matches cannot all be sent.
var errCannotAttach = errors.New("cannot attach the matches of a glob")

// scriptGlobs returns the words of a shell script in dir that may name its inputs, as globs, and the directories that it creates. It
// returns nothing if text is not a shell script.
func scriptGlobs(dir, text string) (globs, created []string) {
	file, err := shellscript.Parse(text)
	if err != nil {
		return nil, nil
	}
	ignored := map[*syntax.Word]bool{}
	syntax.Walk(file, func(n syntax.Node) bool {
		for _, w := range nonInputWords(n) { // the walk visits them after n
			ignored[w] = true
		}
		switch n := n.(type) {
		case *syntax.ParamExp:
			return false
		case *syntax.CallExpr:
			created = append(created, createdDirs(text, n)...)
		case *syntax.Word:
			glob, ok := inputGlob(text, n)
			if ok && !ignored[n] {
				globs = append(globs, path.Clean(glob), path.Join(globEscaper.Replace(dir), glob))
			}
		}
		return true
	})
	return globs, created
}

// nonInputWords returns the words of a node that name no input: targets of output, here-documents, patterns, the name of a command with
// arguments, and printed text.
func nonInputWords(n syntax.Node) (words []*syntax.Word) {
	switch n := n.(type) {
	case *syntax.Redirect:
		if n.Op != syntax.RdrIn {
			return []*syntax.Word{n.Word, n.Hdoc}
		}
	case *syntax.CaseItem:
		return n.Patterns
	case *syntax.CallExpr:
		if len(n.Args) < 2 {
			return nil
		}
		words = append(words, n.Args[0])
		prints := n.Args[0].Lit() == "echo" || n.Args[0].Lit() == "printf"
		for _, w := range n.Args[1:] {
			if prints && !strings.ContainsAny(w.Lit(), "*?") {
				words = append(words, w)
			}
		}
	}
	return words
}

// createdDirs returns the arguments of a call of mkdir, as globs.
func createdDirs(text string, call *syntax.CallExpr) (dirs []string) {
	if len(call.Args) == 0 || call.Args[0].Lit() != "mkdir" {
		return nil
	}
	for _, w := range call.Args[1:] {
		dirs = append(dirs, path.Clean(WordGlob(text, w.Parts, "", false)))
	}
	return dirs
}

// inputGlob returns a word, or the value of an option such as --in=data, as a relative glob.
func inputGlob(text string, w *syntax.Word) (glob string, ok bool) {
	glob = globStars.ReplaceAllString(WordGlob(text, w.Parts, "", false), "*")
	if strings.HasPrefix(glob, "-") {
		_, glob, _ = strings.Cut(glob, "=")
	}
	hasName := strings.Trim(glob, "*?./") != "" // a bare * means the task's own files
	return glob, hasName && !path.IsAbs(glob)
}

// WordGlob appends parts of a word to a glob. An expansion after a directory matches any name; elsewhere it makes the glob absolute, since
// it may be any path.
func WordGlob(text string, parts []syntax.WordPart, glob string, quoted bool) string {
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
			glob = WordGlob(text, part.Parts, glob, true)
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

// attachGlob adds the files and directories in dir that match a glob. It adds none, and returns false, if a match is unreadable or in a
// virtualenv, or if they exceed the limits of a job.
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
		found, err := Read(hostPath, name)
		if err != nil || InVirtualEnv(hostPath) {
			return errCannotAttach
		}
		for _, f := range found {
			if !skipped(f.Path) && Index(files, f.Path) < 0 {
				files = append(files, f)
				size += len(f.Data)
			}
		}
		overLimit := len(files) > jobspec.MaxFiles || size > jobspec.MaxFileBytes
		if overLimit && len(files) > len(t.Files) {
			return errCannotAttach
		}
		return nil
	}
	if !doublestar.ValidatePattern(glob) || countAlternatives(glob) > maxAlternatives {
		return true // it names nothing
	}
	if err := doublestar.GlobWalk(os.DirFS(filepath.Clean(dir)), glob, add, doublestar.WithNoHidden()); err != nil {
		return false
	}
	t.Files = files
	return true
}

// maxAlternatives bounds the work for a glob: each combination of its lists in braces is tried.
const maxAlternatives = 100_000

// countAlternatives returns an upper bound of those combinations.
func countAlternatives(glob string) float64 {
	lists := float64(max(strings.Count(glob, "{"), 1))
	return math.Pow(1+float64(strings.Count(glob, ","))/lists, lists)
}
