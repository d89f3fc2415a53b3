package journal

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/pysite"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/internal/shellscript"
)

const (
	// maxEntries bounds the directory entries, other than items, that are searched for source files: a run in a home directory or
	// among data must start quickly. The search is breadth-first, so it finds the nearest files.
	maxEntries = 50_000
	// maxProbes bounds the files that are checked for a #! line.
	maxProbes = 2000
	// maxSourceBytes is the size of the largest source file that the command does not name. Larger ones are data, such as SQL dumps.
	maxSourceBytes = 4 << 20
	// shebangBytes is as much of a #! line as Linux reads.
	shebangBytes = 256
)

var (
	// packageDirs and directories with one of packageMarkers hold installed packages and caches.
	packageDirs    = []string{"node_modules", "__pycache__", "site-packages"}
	packageMarkers = append([]string{"CACHEDIR.TAG"}, pysite.EnvironmentMarkers...)
	// The words of a script, with and without regard to quotes. ">" is a word too.
	wordPatterns = []*regexp.Regexp{
		regexp.MustCompile(`>|"[^"]*"|'[^']*'|(?:\\.|[^\s;|&()<>'"=` + "`" + `])+`),
		regexp.MustCompile(`>|[^\s;|&()<>'"=:,@` + "`" + `]+`),
	}
	escapedCharacter = regexp.MustCompile(`\\(.)`)
)

// codeSearch finds the files that are code.
type codeSearch struct {
	code   Code
	cwd    string
	roles  map[string]role
	dirs   []string // to be searched for source files
	items  []uint64 // sorted hashes of their paths
	probes int

	out string    // -o, or ""
	own *ownFiles // nil without a journal

	used    map[string]bool // the scripts that were searched by addSpelled
	spelled map[string]bool // their words
	parents []string        // the directories above them, if they refer to those

	readsIndex, readsCount bool // see notePlace

	realCwd  string   // without links
	scripts  []string // of shells, to be searched for other scripts
	appended []string // the targets of >>

	programs     map[string]string // the paths of the names that were found in PATH
	environments map[string]bool   // the directories of programs that were checked for editable installs
	linked       map[string]bool   // the compiled programs that were checked for libraries

	words     map[string]bool   // of the command
	functions map[string]string // the bodies of the exported functions of bash that it calls
	complete  bool              // all directories were searched for source files
	tooLarge  examples          // directories and globs that are not compared
	globbed   map[string]bool   // the files that the globs of the command match
	covering  []string          // those with items that are not compared as code

	unnamed []string        // the names of environmentCode that were not found yet
	readers map[string]bool // the source files that were searched for them
	paths   map[string]bool // those outside that source files name; false if they make nothing code
	visited map[string]bool // directories
	budget  int             // what is left of maxEntries

	listOthers bool
	others     []string               // files that are neither items nor source files
	hidden     []string               // hidden directories, which have other files but no code
	changed    map[string]otherChange // those of them that have changed unnoticed, by realPath
	realDirs   map[string]string      // caches realPath
}

func newCodeSearch(code Code) *codeSearch {
	s := &codeSearch{code: code, roles: map[string]role{}, dirs: []string{"."}, words: map[string]bool{}, functions: map[string]string{}}
	s.paths, s.used, s.spelled, s.linked = map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]bool{}
	s.programs, s.environments, s.globbed = map[string]string{}, map[string]bool{}, map[string]bool{}
	s.cwd, _ = os.Getwd()                       // without it, absolute paths stay absolute
	s.realCwd, _ = filepath.EvalSymlinks(s.cwd) // without it, relative paths stay relative
	if code.OutDir != "" {
		s.out = s.clean(code.OutDir)
	}
	return s
}

// findCode returns the finished search. With listOthers, it also lists the files that it passes.
func findCode(code Code, plan Plan, listOthers bool) *codeSearch {
	return newCodeSearch(code).search(plan, listOthers)
}

func (s *codeSearch) search(plan Plan, listOthers bool) *codeSearch {
	code := s.code
	s.listOthers = listOthers
	for _, arg := range append(slices.Clone(code.Command), code.Env...) {
		s.addWord(arg)
		s.addScript(arg)
	}
	for _, path := range code.With {
		s.roles[s.clean(path)] = roleWith
	}
	for _, name := range append([]string{"PYTHONPATH"}, slices.Sorted(maps.Values(scriptscan.ModulePathVariables))...) {
		for _, dir := range filepath.SplitList(s.getenv(name)) {
			s.dirs = append(s.dirs, s.clean(dir))
		}
	}
	s.addEditable(s.lookPath("python"))
	s.addEditable(s.lookPath("python3"))
	for _, dir := range slices.Concat(pysite.UserDirs(s.getenv), code.Modules) {
		s.addModuleDir(dir)
	}
	if plan.Files {
		s.items = make([]uint64, plan.Items)
		for i := range s.items {
			s.items[i] = xxh3.HashString(s.clean(plan.Name(i)))
		}
		slices.Sort(s.items)
	}
	for i := 0; plan.Commands && i < min(plan.Items, maxIncludingItems); i++ {
		for _, word := range spelledWord.FindAllString(plan.Name(i), -1) {
			if scriptscan.HasCodeExt(word) {
				s.spelled[stemOf(word)] = true // addImported searches it
			}
		}
	}
	s.unnamed, s.readers, s.visited, s.budget = s.environmentCode(), map[string]bool{}, map[string]bool{}, maxEntries
	for more := true; more; more = s.addEnvironmentCode() || s.addImported() {
		s.searchScripts()
		s.complete = s.searchDirs()
	}
	for _, word := range slices.Sorted(maps.Keys(s.words)) {
		if scriptscan.HasName(word) {
			s.addListed(word, !isDir(word))
			s.addPrefixed(word)
		}
	}
	for _, word := range plan.WorkDir {
		s.addListed(word, true)
	}
	s.addAttached()
	s.addSpelled()
	return s
}

// addScript adds the words of a script, except for the files that it writes to.
func (s *codeSearch) addScript(script string) {
	for _, pattern := range wordPatterns {
		previous := ""
		for _, word := range pattern.FindAllString(script, -1) {
			if previous != ">" && previous != "tee" {
				s.addWord(s.expand(word))
			}
			if previous != "tee" || word != "-a" {
				previous = word
			}
		}
	}
	for _, field := range shellscript.Fields(script, s.getenv) {
		if s.noteAppended(field); !field.Written {
			s.addWord(field.Text)
		}
	}
}

func (s *codeSearch) isItem(path string) bool {
	_, found := slices.BinarySearch(s.items, xxh3.HashString(path))
	return found
}

func (s *codeSearch) getenv(name string) string {
	if name == "PWD" { // the variable may be stale
		return s.cwd
	}
	for _, assignment := range slices.Backward(s.code.Env) {
		if value, ok := strings.CutPrefix(assignment, name+"="); ok {
			return value
		}
	}
	return os.Getenv(name)
}

// expand removes the quotes of a word of a script, and replaces variables and ~.
func (s *codeSearch) expand(word string) string {
	if rest, ok := strings.CutPrefix(word, "~/"); ok {
		word = "$HOME/" + rest
	}
	return os.Expand(escapedCharacter.ReplaceAllString(strings.Trim(word, `"'`), "$1"), s.getenv)
}

// clean returns the shortest form of a path, relative if it is below the working directory.
func (s *codeSearch) clean(path string) string {
	if path = hostpath.Clean(path); path == s.cwd {
		return "."
	}
	if rest, ok := strings.CutPrefix(path, s.cwd); ok && s.cwd != "" && os.IsPathSeparator(rest[0]) {
		return rest[1:]
	}
	return path
}

// addWord adds the file, program and function that a word of the command names, if there are any.
func (s *codeSearch) addWord(word string) {
	if s.words[word] {
		return
	}
	s.words[word] = true
	if body := s.getenv("BASH_FUNC_" + word + "%%"); body != "" {
		s.functions[word] = body
		s.addScript(body)
	}
	if len(word) > 2 && word[0] == '-' { // as in -fscript.awk
		s.addFile(word[2:], true)
		for i := 3; i < len(word) && unicode.IsLetter(rune(word[i-1])) && strings.ContainsAny(word[i:], "./"); i++ { // as in -nf../s.sed
			s.addFile(word[i:], true)
		}
	}
	s.addFile(word, true)
	s.addMakefiles(word)
	if i := strings.LastIndexByte(word, '['); i > 0 && strings.HasSuffix(word, "]") { // as in ImageMagick's logo.png[4x4]
		s.addFile(word[:i], true)
	}
	if path := s.findProgram(word); path != "" {
		s.addFile(path, false)
	}
}

// addFile adds a file that the command uses. The directory of a script has the script's modules.
func (s *codeSearch) addFile(path string, byPath bool) {
	path = s.clean(path)
	info, err := os.Stat(path)
	if _, known := s.roles[path]; known || err != nil || !info.Mode().IsRegular() || isWithin(path, "/dev", "/proc", "/sys") ||
		s.isOwn(path) && !scriptscan.HasCodeExt(path) {
		return
	}
	s.addEditable(path)
	head := readHead(path)
	shebang, isScript := bytes.CutPrefix(head, []byte("#!"))
	isScript = isScript || scriptscan.HasCodeExt(path)
	if s.roles[path] = roleData; isScript || scriptscan.IsExecutable(head) {
		s.roles[path] = roleProgram
	}
	if dir := filepath.Dir(path); isScript && byPath && !isWithin(dir, "/usr", "/bin") && dir != filepath.Clean(os.TempDir()) {
		s.dirs = append(s.dirs, dir)
	} else if isScript && !byPath {
		s.addModuleDir(dir)
	}
	if isScript || scriptscan.IsMakefile(path) {
		s.followScript(path, head)
	} else if scriptscan.IsExecutable(head) {
		s.addLibraries(path)
	}
	if len(shebang) < len(head) {
		line, _, _ := bytes.Cut(shebang, []byte("\n"))
		for _, word := range strings.Fields(string(line)) {
			s.addWord(word)
		}
	}
}

func isWithin(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return path == dir || strings.HasPrefix(path, dir+string(filepath.Separator))
	})
}

func hasPackageMarker(dir string) bool {
	return slices.ContainsFunc(packageMarkers, func(m string) bool { return !isGone(filepath.Join(dir, m)) })
}

// readHead returns the first bytes of a regular file.
func readHead(path string) []byte {
	f, err := os.OpenFile(path, os.O_RDONLY|noPoll, 0)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // only read
	head := make([]byte, shebangBytes)
	n, _ := io.ReadFull(f, head)
	return head[:n]
}

// searchDirs adds the source files, and reports whether it stayed within its limit.
func (s *codeSearch) searchDirs() (complete bool) {
	s.visited[s.realCwd] = true // it is searched as ".", where items and -o are recognized
	for ; len(s.dirs) > 0 && s.budget > 0; s.dirs = s.dirs[1:] {
		if dir := s.dirs[0]; !s.visited[dir] && !s.visited[s.alias(dir)] {
			s.visited[dir] = true
			s.budget -= s.searchDir(dir)
		}
	}
	return len(s.dirs) == 0
}

// alias returns the relative form of an absolute path outside the working directory, and the reverse. Items and -o may have either.
func (s *codeSearch) alias(path string) string {
	if filepath.IsLocal(path) {
		return path
	}
	if !filepath.IsAbs(path) {
		return filepath.Join(s.realCwd, path)
	}
	if relative, err := filepath.Rel(s.realCwd, path); err == nil {
		return relative
	}
	return path
}

// searchDir adds the source files and subdirectories of a directory, and returns what that cost.
func (s *codeSearch) searchDir(dir string) (cost int) {
	f, err := os.Open(dir)
	if err != nil {
		return 1
	}
	defer func() { _ = f.Close() }() // only read
	var candidates []fs.DirEntry
	alias, isOut := s.alias(dir), s.isOutDir(dir) // it is searched only for a script in it, and without its subdirectories
	isSkipped := func(path string) bool { return s.isItem(path) || (s.own != nil || isOut) && s.isOwn(path) }
	for err == nil {
		var entries []fs.DirEntry
		entries, err = f.ReadDir(namesPerEntry)
		for _, e := range entries {
			if dir != "." && slices.Contains(packageMarkers, e.Name()) {
				return cost + 1
			}
			if path := filepath.Join(dir, e.Name()); isSkipped(path) || e.IsDir() && (isOut || s.isOutDir(path)) ||
				alias != dir && isSkipped(filepath.Join(alias, e.Name())) {
				continue
			}
			if cost++; !isToolState(e.Name()) && (cost <= maxEntries || e.IsDir() || scriptscan.HasCodeExt(e.Name())) {
				candidates = append(candidates, e)
			}
		}
	}
	slices.SortFunc(candidates, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	for _, e := range candidates {
		path := filepath.Join(dir, e.Name())
		if _, known := s.roles[path]; known || slices.Contains(packageDirs, e.Name()) {
			continue
		}
		if _, known := s.roles[filepath.Join(alias, e.Name())]; known {
			continue
		}
		hidden := e.Name()[0] == '.'
		if hidden && e.IsDir() {
			s.hidden = append(s.hidden, path)
		} else if !hidden && (e.IsDir() || e.Type() == fs.ModeSymlink && dir == "." && isDir(path)) { // deeper links may form cycles
			if s.dirs = append(s.dirs, path); !e.IsDir() && s.listOthers && len(s.others) < maxOthers {
				s.others = append(s.others, path)
			}
		} else if !hidden && s.isSource(path) {
			s.roles[path] = roleSource
		} else if s.listOthers && len(s.others) < maxOthers {
			s.others = append(s.others, path)
		}
	}
	return cost + 1
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func (s *codeSearch) isSource(path string) bool {
	byExt := scriptscan.HasCodeExt(path)
	if !byExt {
		if s.probes++; s.probes > maxProbes {
			return false
		}
	}
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxSourceBytes {
		return false
	}
	return byExt || (info.Mode()&0o111 != 0 || filepath.Ext(path) == "") && bytes.HasPrefix(readHead(path), []byte("#!"))
}
