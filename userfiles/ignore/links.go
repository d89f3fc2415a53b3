package ignore

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// CheckLink says why a link in an input must not be followed to a file outside of it, or returns "". A folder that somebody else has made
// could otherwise send ~/.ssh/id_rsa to a cluster. input and target are absolute and have no links. project is the jobspec's directory.
func CheckLink(input, target, project string) (problem string) {
	if info, err := os.Stat(target); err == nil && IsSecret(target, info) {
		return "a secret"
	}
	project, err := filepath.Abs(project)
	if err == nil {
		project, _ = filepath.EvalSymlinks(project) // "" has nothing within it
	}
	home, _ := os.UserHomeDir() // a jobspec there does not make the settings of all programs its own
	isInProject := project != "" && project != home && filepath.Dir(project) != project && isWithin(target, project)
	for dir := filepath.Dir(target); !isWithin(input, dir) && filepath.Dir(dir) != dir; dir = filepath.Dir(dir) {
		switch name := filepath.Base(dir); {
		case HasSecretName(name):
			return "a secret"
		case strings.HasPrefix(name, ".") && !isInProject:
			return "in a hidden directory"
		}
	}
	if strings.HasPrefix(filepath.Base(target), ".") && !isInProject { // such as ~/.npmrc
		return "a hidden file"
	}
	if slices.ContainsFunc([]string{"/proc", "/sys"}, func(dir string) bool { return isWithin(target, dir) }) {
		return "a file of the kernel"
	}
	return ""
}

func isWithin(name, dir string) bool {
	rel, err := filepath.Rel(dir, name)
	return err == nil && filepath.IsLocal(rel)
}
