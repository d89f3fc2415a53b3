package nodefiles

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// maxScriptBytes is how much of a file is searched for indexVariable.
	maxScriptBytes = 1 << 20
	indexVariable  = "SHEAF_PARTITION_INDEX"
)

// shells are commands that only run the rest of the command line.
var shells = []string{"sh", "bash", "dash", "env"}

// Command describes the files of a task's command line.
type Command struct {
	// Digest covers the program, and what the command line inherits. It goes into the stamps of manifests, so a change of its format
	// would repeat all jobs.
	Digest [sha256.Size]byte
	// ReadsIndex says that the program, or a file among the arguments, mentions the variable with the partition's index.
	ReadsIndex bool
	// ProgramChangedMs and ArgumentsChangedMs are the latest change times of the program, and of the files among the arguments.
	ProgramChangedMs, ArgumentsChangedMs int64
}

// ReadCommand reads the files of the command line.
func (t Task) ReadCommand(ctx context.Context) (c Command, err error) {
	sum := sha256.New()
	program := t.program()
	isShell := slices.Contains(shells, path.Base(program))
	if info := t.statFile(program); info != nil && info.Size() > 0 && !isShell {
		t.writeProgram(ctx, sum, program, info)
		c.ProgramChangedMs = info.ModTime().UnixMilli()
		c.ReadsIndex = t.mentionsIndex(program)
	}
	for _, name := range t.namedPaths() {
		info := t.statFile(name)
		if info == nil || isSystemProgram(name, info) || deps.IsVirtual(name) {
			continue
		}
		_, changedNs := deps.InodeState(info)
		c.ArgumentsChangedMs = max(c.ArgumentsChangedMs, changedNs/1e6)
		c.ReadsIndex = c.ReadsIndex || t.mentionsIndex(name)
	}
	t.writeInherited(sum)
	c.Digest = [sha256.Size]byte(sum.Sum(nil))
	return c, ctx.Err()
}

// writeProgram writes the name, size, mode and contents of the program to a hash.
func (t Task) writeProgram(ctx context.Context, sum io.Writer, program string, info fs.FileInfo) {
	_, _ = fmt.Fprintf(sum, "%q %d %t\n", program, info.Size(), isExecutable(info))
	digest, err := t.hash(ctx, program)
	if err != nil {
		// The task's user may be allowed to run a file that the agent cannot read.
		_, _ = fmt.Fprintln(sum, info.ModTime().UnixNano())
		return
	}
	_, _ = sum.Write(digest)
}

// statFile returns nil for anything but a regular file.
func (t Task) statFile(name string) fs.FileInfo {
	if info, err := t.Sources.StatHost(name); err == nil && info.Mode().IsRegular() {
		return info
	}
	return nil
}

func isExecutable(info fs.FileInfo) bool {
	return info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// isSystemProgram reports whether a file is a program in one of the system's directories, which traces leave out.
func isSystemProgram(name string, info fs.FileInfo) bool {
	var emptyScope deps.Scope
	return isExecutable(info) && !emptyScope.Counts(name, 0) && !deps.IsVirtual(name)
}

func (t Task) hash(ctx context.Context, name string) ([]byte, error) {
	f, err := t.Sources.OpenHost(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	sum := sha256.New()
	for err == nil {
		if err = ctx.Err(); err == nil {
			_, err = io.CopyN(sum, f, maxScriptBytes)
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	return sum.Sum(nil), nil
}

// mentionsIndex reports whether a text file has indexVariable.
func (t Task) mentionsIndex(name string) bool {
	f, err := t.Sources.OpenHost(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()                         // only read
	head, _ := io.ReadAll(io.LimitReader(f, maxScriptBytes)) // the task cannot read the rest either
	return bytes.IndexByte(head, 0) < 0 && bytes.Contains(head, []byte(indexVariable))
}
