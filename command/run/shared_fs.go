package run

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/internal/shareddir"
	"github.com/sheaf-run/agent/sheaf"
)

// sharedFS runs tasks in the caller's directory, which the nodes see at the same path. Each attempt has its own hidden directory for
// {out}, because one that was given up may still be writing.
type sharedFS struct{ *clusterTarget }

func (t sharedFS) describe(ctx context.Context, spec *flagjob.InPlace) (configure func(*sheaf.Job), err error) {
	outDir := ""
	if t.command.UsesOut() {
		if err := t.out.Share(); err != nil {
			return nil, err
		}
		outDir = sheaf.EscapeTemplate(t.forCommand(t.out.AttemptPrefix())) + "${partition.index}-${attempt}" + outdir.TaskSuffix
		t.command.SetOutDir(outDir)
	}
	stdin, err := t.spoolStdin(ctx)
	if err != nil {
		return nil, err
	}
	pieces, err := t.writePieces(ctx)
	if err != nil {
		return nil, err
	}
	if err := t.describeCommand(spec); err != nil {
		return nil, err
	}
	if stdin = sheaf.EscapeTemplate(stdin); t.pieceFlags.pipe && t.pieces != nil {
		stdin = t.addPartitionColumns(spec.Split, "stdin", "", func(partition int) []string { return pieces[partition : partition+1] })[0]
	}
	spec.Argv = t.wrap(spec.Argv, t.outDirTemplates(spec.Split, outDir), stdin)
	dirs := make([]shareddir.Dir, 1, 2)
	if dirs[0], err = workingDir(); err == nil && t.command.UsesOut() {
		dirs = dirs[:2]
		dirs[1], err = shareddir.Stat(filepath.Dir(t.out.Hidden("")))
	}
	if err == nil && !t.workerFlags.feed { // see workingDir
		dirs = t.addInputDirs(dirs)
	}
	return func(job *sheaf.Job) { setMeta(job, shareddir.Meta, shareddir.Encode(dirs...)) }, err
}

// workingDir is read once, because the runs of a feed share workers only if they have the same meta.
var workingDir = sync.OnceValues(func() (shareddir.Dir, error) {
	path, err := os.Getwd()
	if err != nil {
		return shareddir.Dir{}, fmt.Errorf("find the working directory: %w", err)
	}
	return shareddir.Stat(path)
})

// writePieces writes the piece of each partition to a file that the nodes see, and returns their names.
func (t sharedFS) writePieces(ctx context.Context) (names []string, err error) {
	if t.pieces == nil {
		return nil, nil
	}
	for partition := range t.plan.Len() {
		item := t.pieceIndex(partition)
		if err := t.pieces.Stage(ctx, item); err != nil {
			return nil, err
		}
		names = append(names, t.list.Piece(item).Path)
	}
	return names, nil
}

// usualUmask is that of the nodes' tasks.
const usualUmask = 0o022

// wrap returns a command that sets the caller's umask, creates directories, opens stdin and locks a shared checkpoint before it
// becomes argv. All are templates.
func (t sharedFS) wrap(argv, dirs []string, stdin string) []string {
	if t.workerFlags.enabled { // the client creates the directory for a worker
		dirs, stdin = nil, ""
	}
	setsUmask := callerUmask != usualUmask && t.temporary == nil // the clients of a temporary cluster inherit it
	locks := t.sharesCheckpoints() && !t.workerFlags.enabled
	if len(dirs) == 0 && stdin == "" && !locks && (!setsUmask || t.setupFlags.image.driver != "") { // an image may have no shell
		return argv
	}
	script, args := `exec "$@"`, dirs
	if stdin != "" {
		script, args = `exec <"$1" && shift && `+script, append(args, stdin)
	}
	for range dirs {
		script = `mkdir -p "$1" && shift && ` + script
	}
	if setsUmask {
		script = fmt.Sprintf("umask %03o && %s", callerUmask, script)
	}
	if locks {
		script = sharedCheckpointScript() + script
	}
	return slices.Concat(t.shellCommand(script), args, argv)
}

// errOtherUser is why the caller may not move files out of the directory that a node has created for {out}.
var errOtherUser = errors.New("the agent runs as another user, who owns the task's {out}")

func (t sharedFS) attach(s *submission) {
	s.receive = func(e api.Ended, commitOut func() ([]string, error)) ([]string, error) {
		if !t.command.UsesOut() {
			return nil, nil
		}
		foreign := !userfile.IsWritable(t.out.Attempt(e.Partition, e.Attempt))
		dir, err := t.openOutStaging(e.Partition)
		if err == nil {
			err = errors.Join(os.RemoveAll(dir), os.Rename(t.out.Attempt(e.Partition, e.Attempt), dir))
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("the task's {out} is not in %q: use a directory for -o that the nodes share with you", t.outputFlags.dir)
		} else if err != nil {
			return nil, fmt.Errorf("take the {out} of the task from the shared file system: %w", err)
		}
		outputs, err := commitOut()
		if foreign && errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w: %w", err, errOtherUser)
		}
		return outputs, err
	}
}

func (t sharedFS) close() {}
