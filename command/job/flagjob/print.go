package flagjob

import (
	"os"
	"path/filepath"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Print prints a jobspec that runs the same job as the command line, if it is saved in the current directory.
func (b *Builder) Print(job *sheaf.Job) error {
	jobspecDir := "."
	if src := b.flags.jobspec; src != nil {
		jobspecDir = filepath.Dir(hostpath.Resolve(src.Name))
	}
	values, err := b.Params.Values()
	if err != nil {
		return err
	}
	if job, err = job.SetParameters(values); err != nil { // they become the defaults
		return exit.Usagef("-param: %s", phrase.WithHint(err))
	}
	if job.Split != nil && job.Split.Rows != nil {
		if err := prepareRows(job, b.rows, jobspecDir); err != nil {
			return err
		}
	}
	if large := jobspec.LargeFiles(job); len(large) > 0 {
		return exit.Usagef("-print: file %q is too large for a jobspec\nprint the job without it, and add a file block with no content",
			large[0].Path)
	}
	if b.Upload && len(upload.LocalPrograms(job)) > 0 {
		b.UI.Warn("a jobspec cannot upload its module or image archive\nrun it with -upload, too")
	}
	spec := jobspec.Write(job)
	if job.Split != nil && job.Split.Rows != nil && len(spec) > jobspec.MaxJob {
		b.UI.Warnf("the jobspec is larger than the limit of %d KiB\nsave the rows as a CSV file with a header", jobspec.MaxJob>>10)
	}
	_, err = b.UI.Stdout.Write(spec)
	return err
}

// prepareRows lets a table refer to its file only if a jobspec would read the same rows from it. Otherwise the values are printed.
func prepareRows(job *sheaf.Job, f rowFlags, jobspecDir string) error {
	s, t := job.Split, job.Split.Rows
	if f.file == "" && t.File != "" && jobspecDir != "." && !filepath.IsAbs(userfile.ExpandHome(t.File)) {
		var err error
		if t.File, err = hostpath.Abs(hostpath.Join(jobspecDir, t.File)); err != nil {
			return err
		}
	}
	info, err := os.Stat(userfile.ExpandHome(t.File))
	isStdin := t.File == "-" || t.File == "/dev/stdin"
	if err == nil && info.Mode().IsRegular() && utf8.ValidString(t.File) && !isStdin {
		return nil
	}
	if TableSize(job) > jobspec.MaxJob { // printed, they would take a hundred times their size in memory
		return exit.Usagef("-print: the rows do not fit into a jobspec (limit %d KiB)\nsave them as a CSV file with a header",
			jobspec.MaxJob>>10)
	}
	t.File, s.Separator, s.Quotes = "", "", ""
	return nil
}
