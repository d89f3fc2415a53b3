package exec

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/trace"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// Bash costs more than many of the programs that it starts. So the driver starts the program of a simple script itself, exactly as bash
// would. In any doubt, and after any error, bash runs the script, and prints its usual message.

// scriptCache has the last script of a slot.
type scriptCache struct {
	text   string
	simple *shellscript.Simple // nil if it is not
}

func (c *scriptCache) parse(script string) *shellscript.Simple {
	if script != c.text {
		c.text, c.simple = script, shellscript.ParseSimple(script)
	}
	return c.simple
}

// simpleCommand is the program of a simple script.
type simpleCommand struct {
	program   string
	argv, env []string
	dir       string // the working directory, without links
	streams   []stream
}

// stream is a redirection. Its path is /dev/null, relative to the working directory, or "" for 2>&1.
type stream struct {
	fd int
	trace.Open
}

const devNullPath = "/dev/null"

var redirectionFlags = map[shellscript.RedirectionKind]uint64{
	shellscript.Read:     unix.O_RDONLY,
	shellscript.Truncate: unix.O_WRONLY | unix.O_CREAT | unix.O_TRUNC,
	shellscript.Append:   unix.O_WRONLY | unix.O_CREAT | unix.O_APPEND,
}

// findSimple returns nil if the arguments of bash need bash. It changes no file.
func (c *child) findSimple(args []string, attr *syscall.ProcAttr) *simpleCommand {
	script, arguments, ok := shellscript.CutBashArguments(args)
	if !ok || c.scripts == nil || c.physicalDir == "" {
		return nil
	}
	simple := c.scripts.parse(script)
	if simple == nil || len(arguments) < simple.Arguments {
		return nil
	}
	lookup := func(name string) (string, bool) { return lookupEnv(attr.Env, name) }
	s := &simpleCommand{dir: c.physicalDir}
	for _, word := range simple.Words {
		text, ok := shellscript.Expand(word, arguments, lookup)
		if s.argv = append(s.argv, text); !ok {
			return nil
		}
	}
	// A program with redirections would be a child of bash. As the leader of its session, it could start another only in the background.
	startsSession := slices.ContainsFunc(s.argv, func(word string) bool { return filepath.Base(word) == "setsid" })
	if startsSession || !s.findProgram(getenv(attr.Env, "PATH")) {
		return nil
	}
	if s.env, ok = asFromBash(attr, s.argv[0], s.program, s.dir, len(simple.Redirections) > 0); !ok {
		return nil
	}
	for _, r := range simple.Redirections {
		path, ok := shellscript.Expand(r.File, arguments, lookup)
		if r.Kind == shellscript.ToStdout {
			s.streams = append(s.streams, stream{fd: r.FD})
		} else if !ok || !s.addFile(stream{r.FD, trace.Open{Path: path, Flags: redirectionFlags[r.Kind]}}) {
			return nil
		}
	}
	return s
}

// findProgram leaves it to bash to expand a ~ in PATH, and to spell what it finds in a directory that is relative or not clean.
func (s *simpleCommand) findProgram(path string) bool {
	if path == "" || strings.Contains(path, "~") {
		return false
	}
	var err error
	s.program, err = lookPathInPlace(s.argv[0], s.dir, path)
	return err == nil && (s.program == s.argv[0] || filepath.IsAbs(s.program) && s.program == filepath.Clean(s.program))
}

// addFile accepts only /dev/null, and a regular or missing file below the working directory. Any other path might mean something else to
// the driver than to its task, as /dev/stdout does. And opening a FIFO would wake its peer.
func (s *simpleCommand) addFile(file stream) bool {
	if file.Path != devNullPath {
		isVirtual := slices.ContainsFunc([]string{"/proc", "/sys", "/dev"}, func(dir string) bool { return sheaf.PathWithin(s.dir, dir) })
		file.Path = strings.TrimPrefix(file.Path, s.dir+"/")
		if s.dir == "/" || isVirtual || !filepath.IsLocal(file.Path) || slices.Contains(strings.Split(file.Path, "/"), "..") {
			return false
		}
		// The tracer has to see a file between two uses.
		if slices.ContainsFunc(s.streams, func(other stream) bool { return filepath.Clean(other.Path) == filepath.Clean(file.Path) }) {
			return false
		}
	}
	fd, err := s.open(file.Path, unix.O_PATH)
	if err == nil {
		closeFD(fd)
	}
	s.streams = append(s.streams, file)
	return err == nil || errors.Is(err, unix.ENOENT) && file.Path != devNullPath
}

var errSpecialFile = errors.New("it is a special file")

// open follows no link, and so stays below the working directory.
func (s *simpleCommand) open(path string, flags uint64) (int, error) {
	how, kind := unix.OpenHow{Flags: flags | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}, uint32(unix.S_IFCHR)
	if flags&unix.O_CREAT != 0 {
		how.Mode = 0o666
	}
	if path != devNullPath {
		path, kind = s.dir+"/"+path, unix.S_IFREG
	}
	fd, err := unix.Openat2(unix.AT_FDCWD, path, &how)
	if err != nil {
		return -1, err
	}
	if st := (unix.Stat_t{}); unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != kind {
		closeFD(fd)
		return -1, errSpecialFile
	}
	return fd, nil
}

// opens returns the files that fork opens. s may be nil.
func (s *simpleCommand) opens() (files []trace.Open) {
	if s == nil {
		return nil
	}
	for _, file := range s.streams {
		if file.Path != "" {
			files = append(files, file.Open)
		}
	}
	return files
}

// fork applies the redirections, and starts the program.
func (s *simpleCommand) fork(attr syscall.ProcAttr) (pid int, err error) {
	attr.Env, attr.Files = s.env, slices.Clone(attr.Files)
	for _, file := range s.streams {
		if file.Path == "" {
			attr.Files[file.fd] = attr.Files[unix.Stdout]
			continue
		}
		fd, err := s.open(file.Path, file.Flags|unix.O_NONBLOCK|unix.O_NOCTTY) // it may have been replaced
		if err != nil {
			return 0, err
		}
		defer closeFD(fd)
		if err := unix.SetNonblock(fd, false); err != nil {
			return 0, err
		}
		attr.Files[file.fd] = uintptr(fd)
	}
	return syscall.ForkExec(s.program, s.argv, &attr)
}
