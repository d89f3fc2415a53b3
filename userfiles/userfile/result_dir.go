package userfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/sheaf/schemes"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// This file checks the directory of -o, so that a result neither replaces the user's files nor becomes its own job's input.

// ResultLayout returns the files that the result of a job has.
func ResultLayout(job *sheaf.Job, flat bool) result.Layout {
	reduce := job.Reduce != nil
	return result.Layout{Outputs: len(job.Outputs) > 0 || reduce, Logs: true, Flat: flat, Table: job.Split.Columns() != nil, Reduce: reduce}
}

// CheckResultDir returns an error if a result cannot be written to dir, or would replace the user's files there.
func CheckResultDir(dir string, layout result.Layout) error {
	if err := CheckWritable(dir); err != nil {
		return err
	}
	return result.Check(dir, layout)
}

// CheckJobResult checks dir before a run starts, so that its result is not lost at the end. A local run also writes the outputs of failed
// attempts there.
func CheckJobResult(job *sheaf.Job, dir string, flat, local, isLeftOut bool) error {
	if err := CheckResultDir(dir, ResultLayout(job, flat)); err != nil {
		return err
	}
	if local && job.Failure.KeepOutput {
		if err := CheckResultDir(filepath.Join(dir, result.FailedDir), result.Layout{Outputs: true}); err != nil {
			return err
		}
	}
	if err := checkInputInResult(job, dir); err != nil {
		return err
	}
	return checkResultAsInput(job, dir, isLeftOut)
}

// inputRule returns the rule that selects a job's input files, or nil if every task sees all of them.
func inputRule(job *sheaf.Job) *shard.Rule {
	if job.Split == nil || job.Split.HasRows() {
		return nil
	}
	rule, _ := shard.Compile(job) // the submission reports errors
	return rule
}

// errFound stops a walk at the first match.
var errFound = errors.New("found")

// findResultFile returns the path of the first file of the result in dir that matches, or "".
func findResultFile(dir string, match func(name string) bool) (file string, err error) {
	err = result.Walk(dir, func(name string) error {
		if !match(name) {
			return nil
		}
		file = filepath.Join(dir, name)
		return errFound
	})
	if err != nil && file == "" {
		return "", fmt.Errorf("read the earlier result in %s: %w", dir, err)
	}
	return file, nil
}

// checkInputInResult rejects a job with an input below dir that has files of the earlier result, which the new one deletes.
func checkInputInResult(job *sheaf.Job, dir string) error {
	abs, err := hostpath.Abs(dir)
	if err != nil {
		return err
	}
	for _, in := range job.Inputs {
		treePath, ok := source.TreePath(sheaf.Input{Source: abs, Mount: "/"}, in.Source)
		if !ok || treePath == "/" { // for dir itself, see checkResultAsInput
			continue
		}
		file, err := findResultFile(dir, func(name string) bool { return sheaf.PathWithin("/"+name, treePath) })
		if err != nil {
			return err
		}
		if file != "" {
			return sheaf.Invalid.Errorf("the job would replace its own input: %q of input %q is part of the earlier result in %q\n"+
				"name another folder with -o", file, in.Name, dir)
		}
	}
	return nil
}

// checkResultAsInput rejects a job that would read the result in dir as data. isLeftOut means that inputs on this machine leave out a
// directory for which [HasOnlyResult] is true.
func checkResultAsInput(job *sheaf.Job, dir string, isLeftOut bool) error {
	abs, err := hostpath.Abs(dir)
	if err != nil {
		return err
	}
	rule := inputRule(job)
	for _, in := range job.Inputs {
		treePath, ok := source.TreePath(in, abs)
		if !ok || (isLeftOut || in.Upload) && treePath != in.Mount && HasOnlyResult(dir) {
			continue
		}
		if rule == nil || in.Broadcast || rule.Encloses(treePath) {
			return sheaf.Invalid.Errorf("the job would read its own result: %q is within input %q\n"+
				"name a folder outside of the input with -o", dir, in.Name)
		}
		file, err := findResultFile(dir, func(name string) bool { return rule.Reads(path.Join(treePath, name)) })
		switch {
		case err != nil:
			return err
		case file == "":
		default:
			return sheaf.Invalid.Errorf("the job would read its earlier result as input: %q is within input %q, and the glob matches it\n"+
				"name a folder outside of the input with -o and remove the earlier result, or narrow the glob", file, in.Name)
		}
	}
	return nil
}

// CheckResultBucket rejects a job with an input that is within the prefix of a result, or whose split may read that result as data.
func CheckResultBucket(job *sheaf.Job, result s3.Location) error {
	rule := inputRule(job)
	for _, in := range job.Inputs {
		input, err := s3.ParseLocation(in.Source)
		if err != nil { // it is no bucket
			continue
		}
		_, isWithin := result.Cut(input.Dir())
		name, hasResult := input.Dir().Cut(result)
		if isWithin || hasResult && (rule == nil || in.Broadcast || rule.Descend(path.Join(in.Mount, name))) {
			return sheaf.Invalid.Errorf("job %q would read its results as input: %s overlaps with input %q\n"+
				"name a prefix outside of the input with -o, or narrow the glob", job.Name, result, in.Name)
		}
	}
	return nil
}

// FilesUnder returns the sorted paths of the files of the result in dir, if dir is under root.
func FilesUnder(root, dir string) (files []string) {
	rel, ok := RelativePath(root, dir)
	if dir == "" || !ok {
		return nil
	}
	_ = result.Walk(dir, func(name string) error { // CheckJobResult reports errors
		files = append(files, filepath.Join(root, rel, name))
		return nil
	})
	slices.Sort(files)
	return files
}

// CheckPublishedInput rejects a job whose tasks would see what it has published. A split skips that, except within a matched directory.
func CheckPublishedInput(job *sheaf.Job) error {
	if job.Publish == nil {
		return nil
	}
	rule := inputRule(job)
	for _, in := range job.Inputs {
		treePath, ok := source.TreePath(in, job.Publish.To)
		if ok && !in.Latest && (rule == nil || in.Broadcast || rule.Encloses(treePath)) {
			return sheaf.Invalid.Errorf("publish.to is within input %q, so tasks would read the results of earlier runs in %s",
				in.Name, treePath).
				WithField("publish.to").WithHint("publish outside of the input")
		}
	}
	return nil
}

// HasOnlyResult reports whether a directory has no other files than those of a result. It need not exist.
func HasOnlyResult(dir string) bool {
	files := FilesUnder(dir, dir)
	return filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		switch _, isListed := slices.BinarySearch(files, name); {
		case err != nil || name == dir:
			return nil //nolint:nilerr // writing the result reports it
		case strings.HasPrefix(e.Name(), workdir.ReservedPrefix) && e.IsDir():
			return fs.SkipDir
		case !isListed && !e.IsDir() && !strings.HasPrefix(e.Name(), workdir.ReservedPrefix):
			return errFound
		}
		return nil
	}) == nil
}

// urlPrefix matches the beginning of a URL. A single letter is a drive of Windows.
var urlPrefix = lazy.Regexp(`^[a-zA-Z][a-zA-Z0-9+.-]+://`)

// IsURL reports whether a value of -o is a URL.
func IsURL(dir string) bool { return urlPrefix.MatchString(dir) }

// CheckSchemes returns an error for the first value that is the URL of an object store without a scheme here.
func CheckSchemes(values ...string) error {
	for _, value := range values {
		if foreign, ok := schemes.LookupForeign(value); ok {
			return sheaf.Invalid.Errorf("%q %s\n%s", value, foreign.Problem, foreign.Hint)
		}
	}
	return nil
}

// CheckWritable returns an error if no result can be written to dir, which need not exist yet.
func CheckWritable(dir string) error {
	if err := CheckSchemes(dir); err != nil || dir == "" {
		return err
	}
	if IsURL(dir) {
		return sheaf.Invalid.Errorf("-o %q: this command cannot write to a URL\n"+
			"name a directory; for a bucket, use `agent run`, or a publish block in the jobspec", dir)
	}
	for ancestor := filepath.Clean(dir); ; ancestor = filepath.Dir(ancestor) {
		info, err := os.Stat(ancestor)
		switch {
		case errors.Is(err, os.ErrNotExist) && ancestor != filepath.Dir(ancestor):
			continue
		case errors.Is(err, syscall.ENOTDIR):
			continue
		case err != nil:
			return sheaf.Invalid.Errorf("write the result to %q: %v", dir, err)
		case !info.IsDir():
			return sheaf.Invalid.Errorf("write the result to %q: %s is not a folder\nname a folder with -o; it need not exist",
				dir, ancestor)
		case !IsWritable(ancestor):
			return sheaf.Invalid.Errorf("write the result to %q: no permission to write to %s\nname another folder with -o", dir, ancestor)
		}
		return nil
	}
}
