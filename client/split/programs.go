package split

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// A task of the driver exec has no image whose digest could be compared. Instead, the split hashes the programs and scripts on its
// node that the task names, and those that these scripts name or import. It also hashes the other files that they name, unless
// it looks as if the task writes to them: a log would keep the job from ever reusing anything.

const (
	// maxScriptBytes is how much of a script is searched for further programs.
	maxScriptBytes = 1 << 20
	// maxLookups bounds the paths that are checked for one job: some 100 ms on a local disk.
	maxLookups = 1 << 16
	// maxSearchDirs bounds the directories against which the relative names in one script are resolved.
	maxSearchDirs = 16
	// maxProgramWarnings keeps the warnings about one job readable.
	maxProgramWarnings = 5
	// untrackedWarning is the format of the warning about a path that is not compared.
	untrackedWarning = "reuse does not notice changes to %q; if the task reads it, make it an input or a file of the job; " +
		"if it writes there, set reuse = false"
	// wordCharacter matches a character that does not end a path in a shell or an option.
	wordCharacter = "[^ \t\r\n;|&()<>'\"`=:,!]"
)

var (
	// systemDirs belong to the operating system, which differs between nodes. Of their files only the task's command is hashed.
	systemDirs = []string{"/bin", "/sbin", "/lib", "/lib64", "/usr/bin", "/usr/sbin", "/usr/lib", "/usr/libexec", "/dev", "/proc", "/sys"}
	// commonDirs are named for scratch space or as a prefix, not for their content. Directories below them may hold data.
	commonDirs = []string{"/", "/tmp", "/var/tmp", "/etc", "/usr", "/usr/local", "/usr/local/bin"}
	shells     = []string{"sh", "bash", "dash", "env"}
	// scriptExts are fewer than those of scriptscan, because stored fingerprints depend on them.
	scriptExts = []string{
		".awk", ".bash", ".cjs", ".jar", ".jl", ".jq", ".js", ".lua", ".mjs",
		".php", ".pl", ".py", ".pyz", ".r", ".rb", ".sed", ".sh", ".sql", ".ts",
	}
	interpreter    = regexp.MustCompile(`^(\.|source|(ba|da|k|z)?sh|python[0-9.]*|perl|ruby|node|php|lua|julia|Rscript)$`)
	readCall       = regexp.MustCompile(`(?i)^(cat|.*(open|read|load).*)$`)
	writeMode      = regexp.MustCompile(`^([wax][bt+]*|r[bt]?\+)$`)
	outputOption   = regexp.MustCompile(`(?i)^(-o|-.*(log|out).*)$`)
	assignedPath   = regexp.MustCompile(`(?:^|[\s;])\w+=["']?(/[^\s;"']+)`)
	quotedPath     = regexp.MustCompile(`"(/[^"\n]* [^"\n]*)"|'(/[^'\n]* [^'\n]*)'`)
	attachedPath   = regexp.MustCompile(`^(-[A-Za-z]+)(/.+)$`)
	wordPattern    = regexp.MustCompile(`>|(?:-[A-Za-z]+)?/(?:\\[ ()&]|` + wordCharacter + `)*|` + wordCharacter + `+`)
	unescaper      = strings.NewReplacer(`\ `, " ", `\(`, "(", `\)`, ")", `\&`, "&")
	leadingVar     = regexp.MustCompile(`^\$+(\w+|\{[^}]*\})/`)
	hiddenVariable = regexp.MustCompile(`SHEAF_PARAM_[A-Z0-9_]+|` + sheaf.ScheduledAtVariable + `|SHEAF_PARTITION_COUNT`)
)

// Fingerprinter returns the fingerprinter of a job on this node, with warnings about changes that reuse would miss.
func Fingerprinter(ctx context.Context, job *sheaf.Job, sources source.Config) (f *shard.Fingerprinter, warnings []string, err error) {
	f = shard.NewFingerprinter(job)
	if job.Task.Driver != "exec" {
		return f, nil, nil
	}
	p := newProgramScanner(job, sources)
	if err := p.find(ctx); err != nil {
		return nil, nil, err
	}
	f.Programs, f.ProgramsReadIndex = [sha256.Size]byte(p.sum.Sum(nil)), p.readIndex
	f.ProgramsModifiedMs = p.modifiedMs
	return f, p.warnings, nil
}

// ComparedFiles returns the files of this machine that Fingerprinter would hash for a job whose tasks inherit env.
func ComparedFiles(ctx context.Context, job *sheaf.Job, env []string) ([]string, error) {
	if job.Task.Driver != "exec" {
		return nil, nil
	}
	p := newProgramScanner(job, source.Config{TaskEnv: env})
	p.listOnly = true
	err := p.find(ctx)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.hashed)), func(name string) bool { return !path.IsAbs(name) }), err
}

func newProgramScanner(job *sheaf.Job, sources source.Config) *programScanner {
	return &programScanner{job: job, sources: sources, sum: sha256.New(), checked: map[string]bool{}, hashed: map[string]bool{},
		mayWrite: map[string]bool{}, targets: map[string]bool{}, named: map[string]bool{}}
}

// programScanner finds and hashes the programs of a task.
type programScanner struct {
	job        *sheaf.Job
	sources    source.Config
	path       []string // the task's PATH
	moduleDirs []string // where Python finds modules
	sum        hash.Hash
	checked    map[string]bool // whether a path is a directory
	hashed     map[string]bool
	mayWrite   map[string]bool // paths in variables and output options
	targets    map[string]bool // see noteTargets
	named      map[string]bool // the other absolute paths that were checked
	skipped    []string        // files that did not count where they were first named
	namedDirs  []string        // directories that the task may read
	scripts    []script        // not searched yet
	settings   []string        // configuration files that are not searched yet
	makefiles  []string        // likewise
	texts      [][]byte        // the heads of other files that are no programs
	listOnly   bool            // the digest is not needed
	readIndex  bool
	modifiedMs int64
	warnings   []string
}

// script is shell or program source that may name other programs.
type script struct {
	path     string // "" for the job's command, arguments, variables and files
	content  string
	words    []string
	expanded bool // its variables were replaced with their values
}

func (p *programScanner) find(ctx context.Context) error {
	t := &p.job.Task
	search, set := p.lookupEnv("PATH")
	if !set {
		search = launcher.DefaultPath
	}
	p.path = absoluteDirs(search)
	modules, _ := p.lookupEnv("PYTHONPATH")
	p.moduleDirs = absoluteDirs(modules)
	command, _ := t.Config["command"].(string)
	if !slices.Contains(shells, path.Base(command)) {
		if err := p.add(ctx, p.resolve(command), roleProgram); err != nil {
			return err
		}
	}
	var scripts []string // variables first: they may name the directories of the arguments
	for _, name := range slices.Sorted(maps.Keys(t.Env)) {
		if name != "PATH" {
			scripts, p.mayWrite[t.Env[name]] = append(scripts, t.Env[name]), true
		}
	}
	args := stringList(t.Config["args"])
	if len(args) > 2 && args[0] == "-c" {
		for _, parameter := range args[2:] {
			p.mayWrite[parameter] = true
		}
	}
	if call, ok := shellscript.FindShell(append([]string{command}, args...)); ok {
		p.noteTargets(args[call.Script-1])
	}
	scripts = append(append(scripts, command), args...)
	for _, f := range t.Files {
		program := f.Executable || hasScriptExt(f.Path)
		if program && isText(f.Data) {
			if scripts = append(scripts, string(f.Data)); scriptscan.IsShell(f.Path, string(f.Data)) {
				p.noteTargets(string(f.Data))
			}
		}
		p.noteText(f.Path, f.Data, program)
	}
	var jobScript script
	for _, content := range scripts {
		if path.IsAbs(content) && strings.Contains(content, " ") {
			jobScript.words = append(jobScript.words, content)
		} else if m := attachedPath.FindStringSubmatch(content); m != nil && strings.Contains(content, " ") {
			jobScript.words = append(jobScript.words, m[1], m[2])
		}
		jobScript.words, jobScript.content = append(jobScript.words, words(content)...), jobScript.content+content+"\n"
		for _, m := range assignedPath.FindAllStringSubmatch(content, -1) {
			p.mayWrite[m[1]] = true
		}
	}
	var searched []script
	for p.scripts = append(p.scripts, jobScript); len(p.scripts) > 0; p.scripts = p.scripts[1:] {
		if err := p.search(ctx, p.scripts[0]); err != nil {
			return err
		}
		searched = append(searched, p.scripts[0])
	}
	err := p.searchExpanded(ctx, searched)
	if err == nil {
		err = p.searchSettings(ctx)
	}
	if err == nil {
		err = p.searchMakefiles(ctx)
	}
	for _, s := range p.scripts { // all of them, after searchExpanded
		p.noteVariableDirs(s)
		p.noteEditableDirs(s)
		p.noteAssignedDirs(s)
		p.warnJoined(s)
	}
	p.warnUnhashed()
	p.warnTexts()
	for _, dir := range p.namedDirs { // last, so that they do not displace other warnings
		p.warn(untrackedWarning, dir)
	}
	return err
}

// lookupEnv returns a variable that the task sets or inherits.
func (p *programScanner) lookupEnv(name string) (value string, set bool) {
	if value, set = p.job.Task.Env[name]; set {
		return value, true
	}
	for _, assignment := range p.sources.TaskEnv {
		if value, set = strings.CutPrefix(assignment, name+"="); set {
			return value, true
		}
	}
	return "", false
}

// absoluteDirs returns the absolute directories in a list such as PATH.
func absoluteDirs(list string) []string {
	return slices.DeleteFunc(strings.Split(list, ":"), func(dir string) bool { return !path.IsAbs(dir) })
}

// resolve returns the path of a command on this node, or "" if it is not there.
func (p *programScanner) resolve(command string) string {
	if strings.Contains(command, "/") {
		if slices.ContainsFunc(p.job.Task.Files, func(f sheaf.JobFile) bool { return f.Path == path.Clean(command) }) {
			return ""
		}
		return path.Join("/", command)
	}
	for _, dir := range p.path {
		if info, err := p.sources.StatHost(path.Join(dir, command)); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return path.Join(dir, command)
		}
	}
	return ""
}

// search adds the programs that a script names: by absolute path, in the PATH, or relative to a directory that it names or is in.
func (p *programScanner) search(ctx context.Context, s script) error {
	var dirs []string
	if s.path != "" {
		dirs = append(dirs, path.Dir(s.path))
		p.addModuleDir(dirs[0])
	}
	p.addModulePath(s)
	p.addFunctions(s)
	p.addVariables(s)
	var workDir string // after the last cd
	for i := 1; i < len(s.words); i++ {
		switch word, previous := s.words[i], s.words[i-1]; {
		case previous == ">" || previous == "tee" || previous == "-a" && i > 1 && s.words[i-2] == "tee":
			if info, err := p.sources.StatHost(word); err != nil || !info.IsDir() {
				p.checked[path.Clean(word)] = false
			}
		case outputOption.MatchString(previous):
			p.mayWrite[word] = true
		}
	}
	for i, word := range s.words {
		previous, fileRole := "", roleUnknown
		if i > 0 {
			previous = s.words[i-1]
		}
		switch {
		case s.path == "" && path.IsAbs(word) && p.mayWrite[word]:
			fileRole = roleMayWrite
		case previous != "" && interpreter.MatchString(path.Base(previous)):
			fileRole = roleProgram
		case s.path == "" && path.IsAbs(word):
			fileRole = roleData
		case path.IsAbs(word) && readCall.MatchString(previous) &&
			!slices.ContainsFunc(s.words[i+1:min(i+3, len(s.words))], writeMode.MatchString):
			fileRole = roleData
		case path.IsAbs(word):
			fileRole = roleMayWrite
		}
		if s.expanded && fileRole == roleData && p.sources.TaskEnv == nil { // on a cluster, variables often say where to write
			fileRole = roleMayWrite
		}
		switch {
		case previous == "cd" && path.IsAbs(word):
			workDir = path.Clean(word)
			p.addModuleDir(workDir)
		case previous == "-m":
			if err := p.addModule(ctx, p.moduleDirs, word); err != nil {
				return err
			}
		}
		var names []string
		target := p.targets[word]
		redirected := target && previous == ">"
		switch word = leadingVar.ReplaceAllString(word, "./"); {
		case path.IsAbs(word):
			if names = []string{path.Clean(word)}; s.path != "" {
				names = append(names, path.Join(dirs[0], word)) // as in $(dirname $0)/lib.sh
			}
		default:
			for _, dir := range dirs {
				names = append(names, path.Join(dir, word))
				if ext := path.Ext(s.path); ext != "" && (previous == "import" || previous == "from" || previous == "require") {
					names = append(names, path.Join(dir, strings.ReplaceAll(strings.TrimLeft(word, "./"), ".", "/")+ext))
				}
			}
			if !strings.Contains(word, "/") {
				for _, dir := range p.path {
					names = append(names, path.Join(dir, word))
				}
			}
		}
		for _, name := range names {
			if isSystemPath(name) {
				continue
			}
			if err := p.add(ctx, name, fileRole); err != nil {
				return err
			}
			if _, checked := p.checked[name]; checked && !target && name == path.Clean(word) {
				p.named[name] = true
			}
			if fileRole == roleProgram && p.checked[name] { // Python runs directories too
				if err := p.add(ctx, path.Join(name, "__main__.py"), roleProgram); err != nil {
					return err
				}
			}
			if !redirected &&
				(fileRole == roleData || fileRole == roleMayWrite || fileRole == roleProgram && s.path == "" && path.IsAbs(word)) {
				if p.warnPattern(name); name == path.Clean(word) {
					p.warnPrefix(name)
				}
			}
			if s.path == "" && path.IsAbs(word) && !p.mayWrite[word] && previous != "cd" && !p.hashed[path.Join(name, "__main__.py")] {
				p.noteDir(name)
			}
			if p.checked[name] && path.IsAbs(word) && name != "/" && len(dirs) < maxSearchDirs && !slices.Contains(dirs, name) {
				dirs = append(dirs, name)
			}
		}
		if s.path == "" && workDir != "" && fileRole == roleUnknown && !redirected {
			p.warnRelative(path.Join(workDir, word))
		}
	}
	return p.addImports(ctx, path.Dir(s.path), s.content)
}

func (p *programScanner) addModuleDir(dir string) {
	if len(p.moduleDirs) < maxSearchDirs && !slices.Contains(p.moduleDirs, dir) && !isSystemPath(dir) {
		p.moduleDirs = append(p.moduleDirs, dir)
	}
}

func isSystemPath(name string) bool {
	return slices.ContainsFunc(systemDirs, func(dir string) bool { return sheaf.PathWithin(name, dir) })
}

// noteDir notes a path that the job names if it is a directory with data. It is not hashed, because it may have any number of files.
func (p *programScanner) noteDir(name string) {
	if p.checked[name] && !isMounted(p.job, name) && !slices.Contains(slices.Concat(commonDirs, p.path, p.moduleDirs, p.namedDirs), name) &&
		len(p.namedDirs) < maxProgramWarnings {
		p.namedDirs = append(p.namedDirs, name)
	}
}

// warnRelative warns about a file or glob that the task names after a cd, unless it is hashed.
func (p *programScanner) warnRelative(name string) {
	matches, _ := filepath.Glob(name) // none if it is malformed
	if !isMounted(p.job, name) && slices.ContainsFunc(matches, func(match string) bool {
		_, err := p.sources.StatHost(match)
		return err == nil && !p.checked[match] && !p.hashed[match]
	}) {
		p.warn(untrackedWarning, name)
	}
}

// warnPattern warns if a path in a directory of the node has a glob or a variable. It is not expanded, because it may match any number of
// files.
func (p *programScanner) warnPattern(name string) {
	i := strings.IndexAny(name, "*?[$")
	if i < 0 || isMounted(p.job, name) {
		return
	}
	if _, err := p.sources.StatHost(name); err == nil { // the characters are part of a name
		return
	}
	dir := path.Dir(name[:i])
	if info, err := p.sources.StatHost(dir); err == nil && info.IsDir() && dir != "/" { // /[0-9]/ is more likely a regular expression
		p.warn(untrackedWarning, name)
	}
}

// warnPrefix warns if a path names no file, but begins the names of some. The task then completes it, as in /ref_"$1", "/ref_%s" and the
// index of an aligner.
func (p *programScanner) warnPrefix(name string) {
	if glob := p.prefixGlob(name); glob != "" && !isMounted(p.job, name) {
		p.warn(untrackedWarning, glob)
	}
}

// prefixGlob returns a glob for the files whose names a path begins, or "" if it names a file itself or all of them are hashed.
func (p *programScanner) prefixGlob(name string) string {
	prefix := name[:strings.IndexAny(name+"%", "%{")]
	dir, base := path.Split(prefix)
	if _, err := os.Lstat(name); err == nil || dir == "/" || strings.ContainsAny(name, "*?[$") ||
		base == "" && slices.Contains(commonDirs, path.Clean(dir)) || strings.Count(name, "{") > strings.Count(name, "}") { // or {a,b}
		return ""
	}
	if slices.ContainsFunc(readNames(p.sources, dir, 0), func(entry string) bool {
		rest, ok := strings.CutPrefix(entry, base)
		return ok && !p.hashed[dir+entry] && !strings.HasPrefix(rest, " ") // a quoted path was cut at its space
	}) {
		return prefix + "*"
	}
	return ""
}

// isMounted reports whether a path is within an input or an output of a job.
func isMounted(job *sheaf.Job, name string) bool {
	return slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool { return sheaf.PathWithin(name, in.Mount) }) ||
		slices.ContainsFunc(job.Outputs, func(out sheaf.Output) bool { return path.IsAbs(out.Path) && sheaf.PathWithin(name, out.Path) })
}

// role is the use of a file, as far as a script shows it.
type role int

const (
	roleUnknown  role = iota // it counts if it looks like a program
	roleMayWrite             // like roleUnknown, but any other file gets a warning
	roleData
	roleProgram
)

// add hashes the file at a path, if it counts.
func (p *programScanner) add(ctx context.Context, name string, fileRole role) error {
	if _, done := p.checked[name]; done || name == "" || len(p.checked) >= maxLookups {
		return ctx.Err()
	}
	info, err := p.sources.StatHost(name)
	if p.checked[name] = err == nil && info.IsDir(); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return nil //nolint:nilerr // most words name no file
	}
	if hasScriptExt(name) {
		fileRole = roleProgram
	}
	executable := info.Mode()&0o111 != 0
	if fileRole < roleData && !executable {
		p.skipped = append(p.skipped, name)
		if fileRole == roleMayWrite {
			p.warn(untrackedWarning, name)
		}
		return nil
	}
	_, _ = fmt.Fprintf(p.sum, "%q %d %t\n", name, info.Size(), executable) // never fails
	p.hashed[name] = true
	p.modifiedMs = max(p.modifiedMs, info.ModTime().UnixMilli())
	if err := p.hash(ctx, name, fileRole, info.ModTime()); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		// Others may be allowed to run a file that the agent cannot read.
		_, _ = fmt.Fprintln(p.sum, info.ModTime().UnixNano()) // never fails
	}
	if fileRole == roleProgram {
		return nil
	}
	return p.addJournals(ctx, name)
}

func (p *programScanner) hash(ctx context.Context, name string, fileRole role, modified time.Time) error {
	f, err := p.sources.OpenHost(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	head, err := io.ReadAll(io.LimitReader(f, maxScriptBytes))
	if err != nil {
		return err
	}
	program := fileRole == roleProgram || scriptscan.IsExecutable(head)
	p.noteText(name, head, program)
	if p.listOnly {
		err = io.EOF
	} else if !program && len(head) == maxScriptBytes { // it may have any size, so it is identified like a file of an input
		stamp, err := p.sources.StampFile(ctx, f)
		_, _ = fmt.Fprintln(p.sum, stamp, modified.UnixNano()) // never fails
		return err
	}
	sum := sha256.New()
	sum.Write(head)
	for err == nil {
		if err = ctx.Err(); err == nil {
			_, err = io.CopyN(sum, f, maxScriptBytes)
		}
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	p.sum.Write(sum.Sum(nil))
	if program && isText(head) {
		p.scripts = append(p.scripts, script{path: name, content: string(head), words: words(string(head))})
		if p.variables(name, head); scriptscan.IsShell(name, string(head)) {
			p.noteTargets(string(head))
		}
	}
	return nil
}

// variables notes the variables in a script that the job does not mention.
func (p *programScanner) variables(name string, content []byte) {
	p.readIndex = p.readIndex || bytes.Contains(content, []byte("SHEAF_PARTITION_INDEX"))
	for _, found := range hiddenVariable.FindAll(content, -1) {
		v := string(found)
		isParameter := slices.ContainsFunc(p.job.Parameters, func(param sheaf.JobParameter) bool {
			return sheaf.ParameterVariable(param.Name) == v
		})
		switch _, set := p.job.Task.Env[v]; {
		case set || p.job.Task.Mentions(v):
		case v == "SHEAF_PARTITION_COUNT":
			if p.job.Split != nil && !sheaf.RefersTo(&p.job.Task, "partition.count") {
				p.warn("%q reads %s, which reuse does not compare; refer to ${partition.count} in the task's env", name, v)
			}
		case isParameter || v == sheaf.ScheduledAtVariable:
			p.warn("%q reads %s, which a task with reuse does not get; set it in the task's env", name, v)
		}
	}
}

// inVersionManager reports whether a path belongs to pyenv, rbenv, asdf or the like, whose shims are in the task's PATH.
func (p *programScanner) inVersionManager(name string) bool {
	return slices.ContainsFunc(p.path, func(dir string) bool {
		root, base := path.Split(path.Clean(dir))
		return base == "shims" && sheaf.PathWithin(name, path.Clean(root)) &&
			slices.ContainsFunc([]string{"versions", "installs"}, func(sub string) bool {
				_, err := p.sources.StatHost(root + sub)
				return err == nil
			})
	})
}

// warn adds a warning about a path, unless only a version manager uses that.
func (p *programScanner) warn(format, name string, args ...any) {
	if p.inVersionManager(name) {
		return
	}
	args = append([]any{name}, args...)
	if w := fmt.Sprintf(format, args...); len(p.warnings) < maxProgramWarnings && !slices.Contains(p.warnings, w) {
		p.warnings = append(p.warnings, w)
	}
}

// words splits a script at the characters that end a path in a shell or an option. ">" stays, as a word. Quoted absolute paths with
// spaces follow the other words. An absolute path loses its shell escapes, and is split from a short option as in -f/a.awk.
func words(content string) []string {
	var split []string
	for _, word := range wordPattern.FindAllString(content, -1) {
		word = unescaper.Replace(word)
		if m := attachedPath.FindStringSubmatch(word); m != nil {
			split, word = append(split, m[1]), m[2]
		}
		split = append(split, word)
	}
	for _, m := range quotedPath.FindAllStringSubmatch(content, -1) {
		split = append(split, m[1]+m[2])
	}
	return split
}

func isText(content []byte) bool { return bytes.IndexByte(content, 0) < 0 }

func hasScriptExt(name string) bool {
	return slices.Contains(scriptExts, strings.ToLower(path.Ext(name)))
}

// stringList returns the strings of a list in a task's config.
func stringList(v any) []string {
	list, _ := v.([]string)
	items, _ := v.([]any)
	for _, item := range items {
		if s, ok := item.(string); ok {
			list = append(list, s)
		}
	}
	return list
}
