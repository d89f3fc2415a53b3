package upload

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/dbfile"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// Screen says what must not be part of the upload of a directory.
type Screen struct {
	// ProjectDir is that of the jobspec, or "" for the working directory. A link to a file outside of the directory is sent as that file,
	// unless [ignore.CheckLink] objects.
	ProjectDir  string
	ResultDirs  []string // they are left out
	SecretFiles []string // those of -secret; like other secret files, they fail the upload
}

// reader is a job that reads a directory as an input.
type reader struct {
	mount string
	rule  selector // nil if it reads all files
}

// selector says which paths of its tree a job reads: a [shard.Rule], or a [shard.Named].
type selector interface {
	Reads(file string) bool
	Descend(dir string) bool
	Encloses(dir string) bool
	TakesAnyway(link, target string) bool
	SkipsAsHidden(path string, isDir bool) bool
}

// startReference matches what only a start fills in.
var startReference = lazy.Regexp(`\$\{(param|schedule)\.[^}]*\}`)

// findReaders returns the readers of the jobs' uploads, by source.
func findReaders(jobs []*sheaf.Job, screen Screen) map[string][]reader {
	readers := map[string][]reader{}
	for _, job := range jobs {
		rule := widestRule(job)
		for _, in := range job.Inputs {
			r := reader{mount: in.Mount}
			switch {
			case !in.Upload:
				continue
			case len(in.FileList()) > 0:
				r.rule = namedFiles(in, job, jobs)
			case rule != nil && !in.Broadcast:
				r.rule = cmp.Or(firstFiles(job, rule, screen), selector(rule))
			}
			readers[in.Source] = append(readers[in.Source], r)
		}
	}
	return readers
}

// namedFiles selects what the rows of a job name in an input. It returns nil if only the nodes will know the rows.
func namedFiles(in sheaf.Input, job *sheaf.Job, jobs []*sheaf.Job) selector {
	keys, isKnown := jobspec.KnownRows(job, jobs)
	if !isKnown {
		return nil
	}
	named, columns := shard.NewNamed(nil), job.Split.Columns()
	for _, key := range keys {
		paths, _ := in.RowFiles(columns, sheaf.RowValues(key)) // the split reports errors, with their rows
		for _, p := range paths {
			named.Name(in.Mount + "/" + p)
		}
	}
	return named
}

// firstFiles selects the files of the partitions that a trial runs. It returns nil if those might differ without the other files.
func firstFiles(job *sheaf.Job, rule *shard.Rule, screen Screen) selector {
	s, inputs := job.Split, job.WithoutBroadcasts().Inputs
	if s.Limit == 0 || s.Partitions > 0 || s.Stable || s.Records != "" || s.Combine != nil || len(inputs) != 1 || !inputs[0].Upload {
		return nil
	}
	roots := []source.Root{{Path: LocalPath(inputs[0].Source)}}
	tree, err := source.OpenTree(inputs, source.Config{Files: roots, LeftOut: screen.ResultDirs})
	if err != nil {
		return nil
	}
	defer func() { _ = tree.Close() }() // read-only
	named := shard.NewNamed(nil)
	splitter := shard.NewSplitter(rule, func(v *shard.View) error {
		if v.Index >= s.Limit {
			return shard.ErrEnough
		}
		for _, a := range v.Atoms {
			named.Name(strings.Clone(a.Path))
		}
		return nil
	})
	if err = tree.Walk(context.Background(), rule.Descend, splitter.Add); err == nil {
		_, err = splitter.Finish()
	}
	if !errors.Is(err, shard.ErrEnough) {
		return nil
	}
	return named
}

// widestRule returns a rule that selects what any run of a job does, or nil for all files.
func widestRule(job *sheaf.Job) *shard.Rule {
	if job.Split == nil || job.Split.HasRows() || startReference.MatchString(job.Split.BasePath) {
		return nil
	}
	widen := func(glob string) string {
		return startReference.ReplaceAllStringFunc(glob, func(ref string) string {
			for _, p := range job.Parameters {
				if value := orDefault(p); ref == "${"+sheaf.ParameterReference(p.Name)+"}" && strings.Contains(value, "/") {
					return strings.Repeat("*/", strings.Count(value, "/")) + "*"
				}
			}
			return "*"
		})
	}
	var widenAll func(c sheaf.Combine) sheaf.Combine
	widenAll = func(c sheaf.Combine) sheaf.Combine {
		if c.Over != nil {
			c.Over = new(*c.Over)
			c.Over.Glob = widen(c.Over.Glob)
		}
		c.Of = slices.Clone(c.Of)
		for i := range c.Of {
			c.Of[i] = widenAll(c.Of[i])
		}
		return c
	}
	wide := sheaf.Job{Inputs: job.Inputs, Split: new(*job.Split)}
	wide.Split.Glob = widen(wide.Split.Glob)
	if c := wide.Split.Combine; c != nil {
		wide.Split.Combine = new(widenAll(*c))
	}
	jobspec.SubmissionDefaults(&wide)
	rule, _ := shard.Compile(&wide) // nil if two wildcards have met
	return rule
}

func orDefault(p sheaf.JobParameter) string {
	for _, value := range []*string{p.Value, p.Default} {
		if value != nil {
			return *value
		}
	}
	return ""
}

// selection decides which entries of a directory its upload has. Paths are relative to the directory.
type selection struct {
	Screen
	root    string // without links
	rules   *ignore.Rules
	readers []reader // none means that all files are read

	secretLinks []string // to secret directories; each ends with a slash

	hidden    phrase.Examples // skipped for their leading dot
	hasHidden bool
}

// any reports whether a reader reads all files, or its rule accepts a path.
func (s *selection) any(name string, accepts func(rule selector, treePath string) bool) bool {
	return len(s.readers) == 0 || slices.ContainsFunc(s.readers, func(r reader) bool {
		return r.rule == nil || accepts(r.rule, path.Join(r.mount, name))
	})
}

// hasFile reports whether the upload has a file. It has the journals of its files, so that the split notices one that no task would get.
func (s *selection) hasFile(name string) bool {
	database := sheaf.JournalOf(name)
	return s.any(name, selector.Reads) ||
		database != "" && s.any(database, selector.Reads) && dbfile.IsNeeded(dbfile.OpenLocal, filepath.Join(s.root, name))
}

// choose returns the name under which an entry of the directory dir is sent: with a slash for a directory, or "" if it is not sent.
func (s *selection) choose(dir string, e fs.DirEntry) string {
	name, isDir := dir+e.Name(), e.IsDir()
	local := filepath.Join(s.root, filepath.FromSlash(name))
	mayBeDir := isDir
	if e.Type() == fs.ModeSymlink {
		info, err := os.Stat(local)
		if mayBeDir = err != nil; err == nil && info.IsDir() {
			isDir, mayBeDir = s.judgeLinkedDir(name, local)
		}
	}
	switch {
	case isDir && jobfiles.IsAnyOf(local, s.ResultDirs):
	case isDir && s.any(name, selector.Descend):
		return e.Name() + "/"
	case !isDir && (s.hasFile(name) || mayBeDir && s.any(name, selector.Descend)):
		return e.Name()
	case s.any(name, func(r selector, treePath string) bool { return r.SkipsAsHidden(treePath, isDir) }):
		s.hidden.Add(name)
		s.hasHidden = true
	}
	return ""
}

// judgeLinkedDir reports whether a link to a directory must be sent as that directory, because nodes follow none, and whether it leaves
// the root. The split ignores any other, and in the upload its target may be missing.
func (s *selection) judgeLinkedDir(name, local string) (isNeeded, leaves bool) {
	target, err := filepath.EvalSymlinks(local)
	parent, _ := filepath.EvalSymlinks(filepath.Dir(local)) // the first has resolved it too
	if err == nil {
		target, err = filepath.Rel(s.root, target)
	}
	if err != nil || !filepath.IsLocal(target) {
		return false, true
	}
	if s.isSecret(filepath.ToSlash(target), filepath.Join(s.root, target)) {
		s.secretLinks = append(s.secretLinks, name+"/")
	}
	from, _ := filepath.Rel(s.root, parent)
	isAncestor := sheaf.PathWithin(path.Join("/", filepath.ToSlash(from)), path.Join("/", filepath.ToSlash(target)))
	return !isAncestor && slices.ContainsFunc(s.readers, func(r reader) bool {
		return r.rule != nil && !r.rule.TakesAnyway(path.Join(r.mount, name), path.Join(r.mount, filepath.ToSlash(target)))
	}), false
}

const secretProblem = "is a secret file: move it out of the directory, or narrow the glob; " +
	"if tasks need it, also make it an input of its own, or list it as !PATH in .sheafignore"

// isSecret reports whether an entry is a secret by its path. It reads no file.
func (s *selection) isSecret(name, local string) bool {
	return s.rules.EnclosingSecret(filepath.Join(s.root, name)) != "" || jobfiles.IsAnyOf(local, s.SecretFiles) ||
		slices.ContainsFunc(s.secretLinks, func(link string) bool { return strings.HasPrefix(name, link) })
}
