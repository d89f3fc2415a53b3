package project

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/git-pkgs/gitignore"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxBytes and maxFiles limit a project that the user has not named. A larger directory is rarely all code.
	maxBytes, maxFiles = 100 << 20, 10_000
	// maxCountedFiles limits the search for the largest entries, so that a command in a home directory fails quickly.
	maxCountedFiles = 10 * maxFiles
	// maxExamples is how many names a message lists.
	maxExamples = 3
	// maxKeyBytes is the size of the largest file that is checked for a private key.
	maxKeyBytes = 16 << 10

	ownIgnoreFile = ".sheafignore"
)

var (
	ignoreFiles = []string{".gitignore", ownIgnoreFile} // the later one overrides
	toolDirs    = []string{".git", ".hg", ".svn", ".bzr", ".jj", "node_modules", ".cache"}

	secretName = regexp.MustCompile(`^(\.env\..*|.*\.(env|p12|pfx|ppk)|\.(envrc|ssh|gnupg|aws|netrc|pgpass|git-credentials))$`)
	sampleName = regexp.MustCompile(`example|sample|template`)
	keyExts    = []string{"", ".pem", ".key", ".p8", ".asc", ".json"}
	privateKey = regexp.MustCompile(`-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----(\s|\\n)`)
)

// AddProject adds a directory without what its ignore files exclude, and without what tasks do not need. If limited, a large one is an
// error.
func (t *Tree) AddProject(dir string, limited bool) error {
	p, err := t.reach(dir)
	if err != nil {
		return err
	}
	p = t.follow(p, false)
	if levelsUp(p) > 0 {
		t.outside[p] = true
	}
	w := walker{Tree: t, root: p, layer: Private}
	if w.rules, err = newRules(t.local(p), limited); err != nil {
		return sendError(p, err)
	}
	t.rules = append(t.rules, w.rules)
	if hasMarker(w.rules.top, ".git") {
		w.repositories = []string{p}
	}
	if err = w.walk(); err == nil {
		err = w.addTracked()
	}
	if limited && (errors.Is(err, errTooMany) || err == nil) {
		err = w.checkSize(err != nil)
	}
	if err != nil {
		return err
	}
	w.searchIgnored()
	if err := w.addResults(); err != nil {
		return err
	}
	return t.addIgnoredJournals()
}

// checkSize returns an error that names the largest entries if the project exceeds a limit.
func (w *walker) checkSize(incomplete bool) error {
	type total struct{ files, bytes int64 }
	totals, files := map[string]total{}, 0
	for _, p := range w.added {
		if e := w.entries[p]; !e.mode.IsDir() {
			top := strings.SplitAfterN(p, "/", 2)[0]
			totals[top] = total{totals[top].files + 1, totals[top].bytes + e.size}
			files++
		}
	}
	if files <= maxFiles && w.bytes <= maxBytes && !incomplete {
		return nil
	}
	share := func(name string) int64 { return max(totals[name].bytes, totals[name].files*(maxBytes/maxFiles)) }
	names := slices.SortedFunc(maps.Keys(totals), func(a, b string) int {
		return cmp.Or(cmp.Compare(share(b), share(a)), cmp.Compare(a, b))
	})
	names = names[:min(len(names), maxExamples)]
	for i, name := range names {
		names[i] = fmt.Sprintf("%q (%s, %s)", name, output.Count(int(totals[name].files), "file"), output.Bytes(totals[name].bytes))
	}
	size := output.Count(files, "file") + " and " + output.Bytes(w.bytes)
	if incomplete {
		size = "more than " + size
	}
	return sheaf.TooLarge.Errorf("this directory has %s to send; the largest entries are %s", size, strings.Join(names, ", ")).
		WithLimitf("%s files and %s", output.Comma(maxFiles), output.Bytes(int64(maxBytes))).
		WithHint("name the directory of your code with -project DIR, list the rest in .sheafignore, or send it all with -project .")
}

// rules are the ignore files that apply to a project.
type rules struct {
	matchers map[string]*gitignore.Matcher // of top, and of each repository below it
	own      *gitignore.Matcher            // only .sheafignore
	ownFiles []patterns                    // the files that own has
	top      string                        // the patterns are relative to it
	limited  bool
}

func emptyRules(top string, limited bool) *rules {
	return &rules{matchers: map[string]*gitignore.Matcher{top: gitignore.New("")}, own: gitignore.New(""), top: top, limited: limited}
}

// newRules returns the rules that a directory inherits from its repository. One that is ignored as a whole inherits none.
func newRules(dir string, limited bool) (*rules, error) {
	top := dir
	var ancestors []string
	for !hasMarker(top, ".git") {
		if filepath.Dir(top) == top {
			return emptyRules(dir, limited), nil
		}
		top = filepath.Dir(top)
		ancestors = append(ancestors, top)
	}
	r := emptyRules(top, limited)
	for _, ancestor := range slices.Backward(ancestors) {
		if err := r.load(ancestor); err != nil {
			return nil, err
		}
	}
	if top != dir && r.matches(dir, true) {
		return emptyRules(dir, limited), nil
	}
	return r, nil
}

func (r *rules) relative(name string) string {
	return strings.TrimPrefix(filepath.ToSlash(name[len(r.top):]), "/")
}

// load reads the ignore files of a directory.
func (r *rules) load(dir string) error {
	if hasMarker(dir, ".git") {
		r.addRepository(dir)
	}
	for _, name := range ignoreFiles {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || !info.Mode().IsRegular() {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return fmt.Errorf("read %s: %w", name, errors.Unwrap(err))
		}
		data = bytes.TrimPrefix(data, []byte("\uFEFF"))
		r.matcher(dir).AddPatterns(data, r.relative(dir))
		if name == ownIgnoreFile {
			r.own.AddPatterns(data, r.relative(dir))
			r.ownFiles = append(r.ownFiles, patterns{data, r.relative(dir)})
		}
	}
	return nil
}

func (r *rules) excludes(name string, info fs.FileInfo) bool {
	return r.matches(name, info.IsDir()) || info.Name() == ".git" || sheaf.IsCache(info.Name()) || info.IsDir() && isToolDir(name)
}

// forbids reports whether .sheafignore excludes a file or one of its directories. Unlike .gitignore, it has no exceptions.
func (r *rules) forbids(name string, isDir bool) bool {
	top := strings.TrimSuffix(r.top, string(filepath.Separator)) + string(filepath.Separator)
	for ; len(name) > len(top) && strings.HasPrefix(name, top); name, isDir = filepath.Dir(name), true {
		if r.own.MatchPath(r.relative(name), isDir) {
			return true
		}
	}
	return false
}

// isToolDir reports whether a directory belongs to version control, is an environment, or is a cache.
func isToolDir(dir string) bool {
	name := filepath.Base(dir)
	return slices.Contains(toolDirs, name) || sheaf.IsCache(name) || IsEnvironment(dir) || hasMarker(dir, "CACHEDIR.TAG")
}

func hasMarker(dir, marker string) bool {
	_, err := os.Lstat(filepath.Join(dir, marker))
	return err == nil
}

// isSecret reports whether a file or directory has variables or private keys.
func isSecret(name string, info fs.FileInfo) bool {
	base := filepath.Base(name)
	if secretName.MatchString(base) && !sampleName.MatchString(base) {
		return true
	}
	if !info.Mode().IsRegular() || info.Size() > maxKeyBytes || !slices.Contains(keyExts, strings.ToLower(filepath.Ext(base))) {
		return false
	}
	data, _ := os.ReadFile(name) // the upload reports errors
	return privateKey.Match(data)
}

// Warnings describes what tasks do not see although the user may expect it.
func (t *Tree) Warnings() (list []string) {
	list = t.environments.appendTo(list, "environments stay on this machine: %s\n"+
		"add -python or -conda FILE, and name the program without its directory")
	return t.absolute.appendTo(list, "absolute paths mean the files of the node, and nothing comes back from there: %s\n"+
		"for the files of this machine, write relative paths")
}

// examples counts names and keeps the first few.
type examples struct {
	count int
	names []string
}

func (e *examples) add(name string) {
	if slices.Contains(e.names, strconv.Quote(name)) {
		return
	}
	e.count++
	if e.count <= maxExamples {
		e.names = append(e.names, strconv.Quote(name))
	}
}

// appendTo appends a message, unless there are no names. The format has a verb for them.
func (e *examples) appendTo(messages []string, format string) []string {
	if e.count == 0 {
		return messages
	}
	names := strings.Join(e.names, ", ")
	if e.count > maxExamples {
		names += " and " + output.Comma(e.count-maxExamples) + " more"
	}
	return append(messages, fmt.Sprintf(format, names))
}
