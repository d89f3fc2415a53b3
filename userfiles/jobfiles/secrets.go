package jobfiles

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// IsStoredSecret reports whether a file has the value of a secret: it is the file of -secret, or has the name of a secret of the jobs.
// Tasks get such a value as a secret, so the file never travels.
func (d *Dir) IsStoredSecret(name string) bool {
	isNamed := func(job *sheaf.Job) bool {
		return slices.Contains(slices.Concat(job.SecretNames(), job.NotifySecretNames()), path.Base(name))
	}
	return slices.ContainsFunc(d.Jobs, isNamed) || IsAnyOf(filepath.Join(d.Path, name), d.secretFiles)
}

// IsAnyOf reports whether a file is one of the others, under any name.
func IsAnyOf(file string, others []string) bool {
	return slices.ContainsFunc(others, func(other string) bool {
		a, errA := os.Stat(file)
		b, errB := os.Stat(other)
		return errA == nil && errB == nil && os.SameFile(a, b)
	})
}

// EnclosingSecret returns the path if it is a secret file, the secret directory that contains it, or "".
func (d *Dir) EnclosingSecret(name string) string {
	for p := path.Clean(name); p != path.Dir(p); p = path.Dir(p) {
		if d.IsStoredSecret(p) {
			return p
		}
	}
	return d.enclosingSecretFile(name)
}

// enclosingSecretFile is EnclosingSecret for the files that look like secrets.
func (d *Dir) enclosingSecretFile(name string) string {
	return RelativeDir(d.Path, d.rules.EnclosingSecret(filepath.Join(d.Path, name)))
}

// isNamedInCode reports whether a script or an argument of the task names a file outside a comment.
func (s *scriptSearch) isNamedInCode(name string) bool {
	word := regexp.MustCompile(`(^|[^\w.-])` + regexp.QuoteMeta(path.Base(name)) + `($|[^\w.-])`)
	return slices.ContainsFunc(s.code, func(text string) bool { return word.MatchString(scriptscan.WithoutComments(text)) })
}

// screenSecrets removes the secrets from the files that the search has added, except those that may travel.
func (s *scriptSearch) screenSecrets(stated int) (err error) {
	found := slices.DeleteFunc(s.task.Files[stated:], func(f sheaf.JobFile) bool {
		switch secret := s.dir.EnclosingSecret(f.Path); {
		case secret == "":
			return false
		case s.dir.IsStoredSecret(secret), s.task.Driver == "wasm", s.dir.Kind(secret) == ignore.Forbidden, !s.isNamedInCode(secret):
		case s.dir.isLasting:
			err = sheaf.Invalid.Errorf("a script names the secret file %q, which every reader of the cluster's jobs could see", f.Path).
				WithHintf("store it with agent secret put, and add a secret block; or add file %q {} to the task to send it anyway; "+
					"or list it in .sheafignore", f.Path)
		default:
			return false
		}
		return true
	})
	s.task.Files = s.task.Files[:stated+len(found)]
	return err
}
