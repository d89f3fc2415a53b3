package trace

import (
	"bytes"
	"debug/elf"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// headBytes is as much of a #! line as Linux reads.
	headBytes = 256
	// maxInterpreters is how many #! lines in a row Linux follows.
	maxInterpreters = 5
)

// program describes the files that the kernel opens by itself to execute one.
type program struct {
	interpreter string // of a script
	loader      string // of a dynamically linked program
	is32Bit     bool
	privileged  bool // it is set-ID, or has file capabilities
}

// execute notes a program and its interpreters. dir is the working directory of the process.
func (r *recorder) execute(n name, dir string, inPath bool) {
	use := deps.Opened | deps.Executed
	if (inPath || r.probedPrograms[filepath.Clean(n.path)]) && (r.kind != Job || r.isFirstInPath(n)) {
		use |= deps.InPath
	}
	for range maxInterpreters {
		var stat unix.Stat_t
		err := unix.Stat(r.hostPath(n.path), &stat)
		if err != nil || stat.Mode&unix.S_IFMT != unix.S_IFREG || stat.Mode&0o111 == 0 { // the call will fail
			r.probe(n, true)
			return
		}
		if strings.HasPrefix(n.path, "/proc/") {
			return // /proc/self/exe would be the tracer
		}
		r.noteEnvironment(n.path)
		resolved := r.resolve(n, true, use)
		if resolved != r.resolve(n, false, use) { // the link is what PATH has found
			use &^= deps.InPath
		}
		r.find(resolved, use)
		if filepath.Base(resolved.path) == "bash" {
			r.startingShells++
		}
		switch p := r.run.program(r.hostPath(resolved.path), &stat); {
		case p.interpreter != "":
			n, use = name{path: absolute(dir, p.interpreter)}, use&^deps.InPath
			continue
		case p.privileged:
			r.abort(fmt.Sprintf("it runs %q, which is set-ID or has capabilities", resolved.path))
		case p.is32Bit:
			r.noteGap(fmt.Sprintf("it runs the 32-bit program %q", resolved.path))
		case p.loader != "":
			r.open(name{path: absolute(dir, p.loader)}, unix.O_RDONLY)
		}
		return
	}
}

// noteProgramProbe notes a probe that may be a search of PATH, as by `command -v`. The program is then executed by its full path.
func (r *recorder) noteProgramProbe(path string) {
	if slices.Contains(r.searchDirs, filepath.Dir(path)) {
		store(r.probedPrograms, filepath.Clean(path), true)
	}
}

// isFirstInPath reports whether a later comparison would find a program. The task may have another PATH.
func (r *recorder) isFirstInPath(program name) bool {
	for _, dir := range r.searchDirs {
		if path := filepath.Join(dir, filepath.Base(program.path)); filepath.IsAbs(path) && deps.IsProgram(path) {
			return path == filepath.Clean(program.path)
		}
	}
	return false
}

func inspectProgram(path string, stat *unix.Stat_t) (p program) {
	const setGroup = unix.S_ISGID | unix.S_IXGRP
	_, err := unix.Getxattr(path, "security.capability", nil)
	p.privileged = err == nil || stat.Mode&unix.S_ISUID != 0 || stat.Mode&setGroup == setGroup
	f, err := os.Open(path)
	if err != nil { // its process will be non-dumpable, which is a gap
		return p
	}
	defer f.Close()
	head := make([]byte, headBytes)
	n, _ := io.ReadFull(f, head)
	if line, isScript := bytes.CutPrefix(head[:n], []byte("#!")); isScript {
		line = bytes.TrimLeft(line, " \t")
		p.interpreter = string(line[:bytes.IndexAny(append(line, ' '), " \t\n\x00")])
		return p
	}
	file, err := elf.NewFile(f)
	if err != nil {
		return p
	}
	p.is32Bit = file.Class == elf.ELFCLASS32
	for _, segment := range file.Progs {
		if segment.Type == elf.PT_INTERP {
			loader, _ := io.ReadAll(io.LimitReader(segment.Open(), unix.PathMax)) // then the call will fail
			p.loader = strings.TrimRight(string(loader), "\x00")
		}
	}
	return p
}
