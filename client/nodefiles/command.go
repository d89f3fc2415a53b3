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

	"github.com/sheaf-run/agent/internal/deps"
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
	if info := t.statFile(program); info != nil && info.Size() > 0 && !slices.Contains(shells, path.Base(program)) {
		_, _ = fmt.Fprintf(sum, "%q %d %t\n", program, info.Size(), info.Mode()&0o111 != 0) // never fails
		if digest, err := t.hash(ctx, program); err == nil {
			sum.Write(digest)
		} else { // others may be allowed to run a file that the agent cannot read
			_, _ = fmt.Fprintln(sum, info.ModTime().UnixNano()) // never fails
		}
		c.ProgramChangedMs, c.ReadsIndex = info.ModTime().UnixMilli(), t.mentionsIndex(program)
	}
	for _, name := range t.namedPaths() {
		if info := t.statFile(name); info != nil && !isSystemProgram(name, info) && !deps.IsVirtual(name) {
			_, changed := deps.InodeState(info)
			c.ArgumentsChangedMs, c.ReadsIndex = max(c.ArgumentsChangedMs, changed/1e6), c.ReadsIndex || t.mentionsIndex(name)
		}
	}
	t.writeInherited(sum)
	c.Digest = [sha256.Size]byte(sum.Sum(nil))
	return c, ctx.Err()
}

// statFile returns nil for anything but a regular file.
func (t Task) statFile(name string) fs.FileInfo {
	if info, err := t.Sources.StatHost(name); err == nil && info.Mode().IsRegular() {
		return info
	}
	return nil
}

func isSystemProgram(name string, info fs.FileInfo) bool {
	return info.Mode().IsRegular() && info.Mode()&0o111 != 0 && !new(deps.Scope).Counts(name, 0) && !deps.IsVirtual(name)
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
