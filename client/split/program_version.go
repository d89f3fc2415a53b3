package split

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/sheaf"
)

// ProgramVersion returns a value that changes with the programs of a task on this node. With reuse, it covers what fingerprints do.
// Otherwise it has only the sizes and times of the files that the command line names, and reads none of them.
func ProgramVersion(ctx context.Context, job *sheaf.Job, sources source.Config) (version [sha256.Size]byte, err error) {
	if job.Task.Driver != "exec" {
		return version, nil
	}
	p := newProgramScanner(job, sources)
	if job.Reuse {
		err = p.find(ctx)
	} else {
		p.stampCommand()
	}
	return [sha256.Size]byte(p.sum.Sum(nil)), err
}

// stampCommand adds the stamps of the files that the command and its arguments name, unless it looks as if the task writes to them.
func (p *programScanner) stampCommand() {
	search, set := p.lookupEnv("PATH")
	if !set {
		search = launcher.DefaultPath
	}
	p.path = absoluteDirs(search)
	config := p.job.Task.Config
	command, _ := config["command"].(string)
	dir, _ := config["work_dir"].(string)
	names := []string{p.resolve(command), command}
	for _, arg := range stringList(config["args"]) {
		split := words(arg)
		if len(split) > 1 && path.IsAbs(arg) { // it may be one path
			split = append(split, arg)
		}
		names = append(names, split...)
	}
	previous := ""
	for _, word := range names {
		name := word
		if !path.IsAbs(name) {
			name = path.Join(dir, name)
		}
		switch {
		case previous == "cd":
			dir = name
		case previous == ">" || previous == "tee" || outputOption.MatchString(previous) || !path.IsAbs(name):
		default:
			if info, err := p.sources.StatHost(name); err == nil && info.Mode().IsRegular() {
				_, _ = fmt.Fprintf(p.sum, "%q %d %d\n", name, info.Size(), info.ModTime().UnixNano()) // never fails
			}
		}
		if previous != "tee" || word != "-a" {
			previous = word
		}
	}
}
