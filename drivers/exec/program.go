package exec

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/exec/loader"
	"github.com/sheaf-run/agent/sheaf"
)

// lookPath finds the program in the calling thread's view of the file system. The job's own files are in dir,
// the working directory. The result may be relative to it.
func lookPath(command, dir, path string) (string, error) {
	if strings.HasPrefix(command, "/") {
		return command, nil
	}
	if strings.Contains(command, "/") {
		if _, err := os.Stat(filepath.Join(dir, command)); err == nil {
			return command, nil
		}
		return "/" + command, nil
	}
	for binDir := range strings.SplitSeq(path, ":") {
		if !strings.HasPrefix(binDir, "/") {
			continue // relative to an arbitrary directory
		}
		if candidate := binDir + "/" + command; isExecutable(candidate) {
			return candidate, nil
		}
	}
	if isExecutable(dir + "/" + command) {
		return "./" + command, nil
	}
	return "", programErrorf("command %q is not in PATH (%s)", command, path)
}

// lookPathInPlace finds the program as a shell in dir does.
func lookPathInPlace(command, dir, path string) (string, error) {
	if strings.Contains(command, "/") {
		return command, nil
	}
	for binDir := range strings.SplitSeq(path, ":") {
		candidate := cmp.Or(binDir, ".") + "/" + command
		if filepath.IsAbs(binDir) && isExecutable(candidate) || !filepath.IsAbs(binDir) && isExecutable(dir+"/"+candidate) {
			return candidate, nil
		}
	}
	return "", programErrorf("command %q is not in PATH (%s)", command, path)
}

func isExecutable(path string) bool {
	var st unix.Stat_t
	return unix.Stat(path, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG && unix.Access(path, unix.X_OK) == nil
}

// readHeader returns the first bytes of a program, which may be relative to dir. nil if it cannot be read.
func readHeader(program, dir string) []byte {
	if !filepath.IsAbs(program) {
		program = filepath.Join(dir, program)
	}
	f, err := os.Open(program)
	if err != nil {
		return nil
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, 256)) // the kernel reads as much
	if err != nil {
		return nil
	}
	return b
}

// isText reports whether a program that the kernel cannot run is a script.
func isText(program, dir string) bool {
	return loader.IsText(readHeader(program, dir))
}

// programError says that this node lacks a program or cannot execute it.
type programError struct{ error }

func programErrorf(format string, args ...any) error {
	return programError{fmt.Errorf(format, args...)}
}

// isNoexec reports whether a program, which may be relative to dir, is on a file system that forbids execution.
func isNoexec(program, dir string) bool {
	if !filepath.IsAbs(program) {
		program = filepath.Join(dir, program)
	}
	var st unix.Statfs_t
	return unix.Statfs(program, &st) == nil && st.Flags&unix.ST_NOEXEC != 0
}

// startError explains why a program did not start.
func startError(command, program, dir string, privateTmp bool, err error) error {
	switch {
	case errors.Is(err, syscall.ENOENT):
		var st unix.Stat_t
		if unix.Stat(dir, &st) != nil {
			if privateTmp && (sheaf.PathWithin(dir, "/tmp") || sheaf.PathWithin(dir, "/var/tmp")) {
				return fmt.Errorf("start command %q: its working directory %s does not exist for it, because tasks on this node have a "+
					"private /tmp and /var/tmp: work in another directory", command, dir)
			}
			return fmt.Errorf("start command %q: its working directory %s does not exist", command, dir)
		}
		line, _, _ := bytes.Cut(readHeader(program, dir), []byte("\n"))
		interpreter, isScript := strings.CutPrefix(string(line), "#!")
		switch {
		case isScript && strings.HasSuffix(interpreter, "\r"):
			return fmt.Errorf(
				"command %q has Windows line endings, so that its interpreter %q does not exist: save it with Unix line endings",
				command, strings.TrimSpace(interpreter)+"\r")
		case isScript:
			return programErrorf("command %q needs the interpreter %q, which does not exist here", command, strings.TrimSpace(interpreter))
		}
		return programErrorf("command %q does not exist, or its interpreter doesn't", command)
	case errors.Is(err, syscall.EACCES) && isNoexec(program, dir):
		return programErrorf("command %q cannot be executed here, because its file system is mounted noexec: "+
			"if that holds the files of tasks, set TMPDIR on this host to another directory; or name its interpreter before it", command)
	case errors.Is(err, syscall.EACCES):
		return programErrorf("command %q is not an executable file: %w", command, err)
	case errors.Is(err, syscall.ENOEXEC):
		return programErrorf("command %q is neither a program for this machine nor a script: %w", command, err)
	case errors.Is(err, syscall.E2BIG):
		return fmt.Errorf(
			"start command %q: args and env are longer than this machine passes to a program: "+
				"put long text into a file, or use smaller batches",
			command)
	}
	return fmt.Errorf("start command %q: %w", command, err)
}
