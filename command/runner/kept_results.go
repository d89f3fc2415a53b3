package runner

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/command/job/download"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// The results of a temporary cluster end with it. Those that have not reached -o go to a new folder of the state directory instead.

// resultsDir is the directory of those folders. Sheaf deletes one only after it has copied it to -o.
const resultsDir = "results"

// unwritten describes a result that did not fit into -o, for the command that repeats its work.
type unwritten struct {
	Folder         string
	Started, Ended time.Time
	Runs           []sheaf.RunSummary
}

// losesResults reports whether no later command can reuse all runs of this one.
func (s *session) losesResults() bool {
	isReused := func(job *sheaf.Job) bool { return job.Reuse && s.keepsRuns() }
	return !s.On.Standing && slices.ContainsFunc(s.pipeline.Jobs, func(job *sheaf.Job) bool { return !isReused(job) })
}

func newResultFolder(run sheaf.RunID) (string, error) {
	parent, err := statedir.Subdir(resultsDir)
	if err != nil {
		return "", err
	}
	return os.MkdirTemp(parent, string(run)+"-")
}

// keepOutputs saves the output files of a command without -o, unless they are published.
func (s *session) keepOutputs(ctx context.Context, runs []sheaf.RunSummary) error {
	if s.Dir != "" || s.Bucket != nil || !s.losesResults() {
		return nil
	}
	for i, run := range runs {
		job := s.pipeline.Jobs[i]
		if !hasResults(job) || run.Published != "" || run.Partitions.Succeeded+run.Partitions.Reused == 0 {
			continue
		}
		folder, err := newResultFolder(run.ID)
		if err == nil {
			opts := download.Options{Partial: run.ResultSHA == "", Quiet: true}
			for _, out := range job.Results() {
				opts.BareOutputs = append(opts.BareOutputs, out.Name)
			}
			err = (&download.Downloader{UI: s.UI, Conn: s.Conn, Client: s.conn.Client()}).Write(ctx, string(run.ID), folder, opts)
		}
		if err != nil {
			return fmt.Errorf("keep the outputs of job %q, since there is no -o: %w", job.Name, err)
		}
		if !hasOutputFiles(folder) {
			_ = os.RemoveAll(folder) // it has only a manifest
			continue
		}
		s.UI.Notef("the outputs of %s are in %s", job.Name, phrase.Escape(folder))
	}
	return nil
}

// hasOutputFiles reports whether the outputs in a folder have any file.
func hasOutputFiles(folder string) bool {
	return errors.Is(filepath.WalkDir(folder, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() && filepath.Dir(path) != folder {
			return fs.ErrExist
		}
		return nil
	}), fs.ErrExist)
}

// unwrittenName returns the name of the file that would describe an unwritten result of these jobs, or "". Their submission changes them.
func (s *session) unwrittenName() string {
	if s.Dir == "" || !s.losesResults() {
		return ""
	}
	work, _ := json.Marshal([]any{s.pipeline.Jobs, s.On.Name, s.Flat, s.pipeline.IsSingle}) // their submission would fail too
	return fmt.Sprintf("unwritten-%x.json", sha256.Sum256(work))
}

// findUnwritten returns the description of an unwritten result of these jobs, and its path. That is "" if there is none.
func (s *session) findUnwritten() (u unwritten, path string) {
	for _, root := range statedir.OwnRoots() {
		path := filepath.Join(root, resultsDir, s.unwrittenFile)
		if record, err := os.ReadFile(path); err == nil && json.Unmarshal(record, &u) == nil && len(u.Runs) > 0 {
			return u, path
		}
	}
	return u, ""
}

// rescue saves the results that could not be written to -o because of cause. It returns the error for the user, or errLostOutputs.
func (s *session) rescue(ctx context.Context, runs []sheaf.RunSummary, cause error, write func(dir string) error) error {
	if err := s.checkLosses(ctx, runs, cause); err != nil {
		return err
	}
	if cause == nil || s.Dir == "" || ctx.Err() != nil || !s.losesResults() {
		return cause
	}
	folder, err := newResultFolder(runs[0].ID)
	if err == nil {
		err = write(folder)
	}
	if err != nil {
		return errors.Join(cause, fmt.Errorf("the result cannot be kept elsewhere either: %w", err))
	}
	s.UI.Notef("the result is kept in %s", phrase.Escape(folder))
	hasFailed := func(run sheaf.RunSummary) bool { return run.Status != sheaf.RunSucceeded }
	if s.unwrittenFile == "" || slices.ContainsFunc(runs, hasFailed) {
		return cause
	}
	record, err := json.Marshal(unwritten{Folder: folder, Started: s.started, Ended: time.Now(), Runs: runs})
	if err == nil {
		err = os.WriteFile(filepath.Join(filepath.Dir(folder), s.unwrittenFile), record, 0o600)
	}
	return errors.Join(cause, err)
}

// deliverUnwritten writes the result that the same command has failed to write, if its inputs are still the same. It reports whether
// there is such a result.
func (s *session) deliverUnwritten(ctx context.Context) (bool, error) {
	u, record := s.findUnwritten()
	if record == "" {
		return false, nil
	}
	dirs := []string{"."}
	if !s.pipeline.IsSingle {
		dirs = nil
		for _, job := range slices.DeleteFunc(slices.Clone(s.pipeline.Jobs), func(job *sheaf.Job) bool { return !hasResults(job) }) {
			dirs = append(dirs, job.Name)
		}
	}
	isGone := func(dir string) bool {
		isComplete, _ := result.HasComplete(filepath.Join(u.Folder, dir))
		return !isComplete
	}
	if s.Rerun || slices.ContainsFunc(dirs, isGone) || s.mayHaveChanged(u.Started) || s.mayUseChanged(u.Ended) {
		s.UI.Notef("the job runs again; the result that was not written stays in %s", phrase.Escape(u.Folder))
		return false, os.Remove(record)
	}
	d := download.Downloader{UI: s.UI}
	for _, dir := range dirs {
		if err := d.Copy(ctx, filepath.Join(s.Dir, dir), filepath.Join(u.Folder, dir)); err != nil {
			return true, fmt.Errorf("copy the result that is kept in %s: %w; -rerun runs the job again instead",
				phrase.Escape(u.Folder), err)
		}
	}
	s.UI.Notef("wrote the result of %s, which an earlier command could not write; nothing has run again", u.Runs[0].ID)
	var value any = u.Runs
	if s.pipeline.IsSingle {
		value = u.Runs[0]
	}
	_, err := s.UI.Encode(value, string(u.Runs[0].ID))
	return true, errors.Join(err, os.Remove(record), os.RemoveAll(u.Folder))
}

// mayHaveChanged reports whether the inputs or secrets may differ from those at a time. The jobs themselves name their uploads by digest.
func (s *session) mayHaveChanged(since time.Time) bool {
	paths := slices.Clone(s.Builder.SecretFiles)
	for _, job := range s.pipeline.Jobs {
		for _, in := range job.Inputs {
			switch scheme, _, _ := strings.Cut(in.Source, "://"); scheme {
			case "upload", "job":
			case "file":
				paths = append(paths, upload.LocalPath(in.Source))
			default:
				return true
			}
		}
	}
	return slices.ContainsFunc(paths, func(path string) bool { return hasChanged(path, since) })
}

// pathOrProgram matches the words of a script that may name one.
var pathOrProgram = lazy.Regexp(`[\pL\pN_./+-]+`)

// mayUseChanged reports whether a task has an image that may have changed since a time, or names a path or a program that has. Without a
// trace, only their names tell. That time follows the runs, because tasks also write to the files that they name.
func (s *session) mayUseChanged(since time.Time) bool {
	var texts []string
	for _, job := range s.pipeline.Jobs {
		for _, t := range job.Tasks() {
			if t.IsContainer() && !strings.Contains(t.Artifact(), "@sha256:") {
				return true
			}
			// Of the directories in PATH, only the programs that are named count.
			texts = append(texts, slices.DeleteFunc(t.Texts(), func(text string) bool { return text == t.Env["PATH"] })...)
			for _, f := range t.Files {
				texts = append(texts, string(f.Data))
			}
		}
	}
	words := pathOrProgram.FindAllString(strings.Join(texts, "\n"), -1)
	slices.Sort(words)
	return slices.ContainsFunc(slices.Compact(words), func(word string) bool {
		if !strings.Contains(word, "/") {
			word, _ = exec.LookPath(word) // most words are no programs
		}
		if word = filepath.Clean(word); !filepath.IsAbs(word) || word == "/" || strings.HasPrefix(word, "/dev/") || deps.IsVirtual(word) {
			return false
		}
		_, err := os.Stat(word)
		return err == nil && hasChanged(word, since.Add(clockTick))
	})
}

// clockTick is how far the times of files may lag behind the clock.
const clockTick = 20 * time.Millisecond

// hasChanged reports whether anything at or below a path may have changed since a time. It does not follow inner links to directories.
func hasChanged(path string, since time.Time) bool {
	root, err := filepath.EvalSymlinks(path)
	return err != nil || filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := os.Stat(path)
		if err == nil && (info.IsDir() != e.IsDir() || inode.ChangeTime(info) >= since.Add(-clockTick).UnixNano()) {
			return fs.ErrInvalid
		}
		return err
	}) != nil
}
