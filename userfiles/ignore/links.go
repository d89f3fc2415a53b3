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
	if LinksToSecret(input, target) {
		return "a secret"
	}
	project, err := filepath.Abs(project)
	if err == nil {
		project, _ = filepath.EvalSymlinks(project) // "" has nothing within it
	}
	home, _ := os.UserHomeDir() // a jobspec there does not make the settings of all programs its own
	isInProject := project != "" && project != home && filepath.Dir(project) != project && isWithin(target, project)
	if !isInProject && slices.ContainsFunc(enteredDirs(input, target), func(name string) bool { return strings.HasPrefix(name, ".") }) {
		return "in a hidden directory"
	}
	if strings.HasPrefix(filepath.Base(target), ".") && !isInProject { // such as ~/.npmrc
		return "a hidden file"
	}
	if slices.ContainsFunc([]string{"/proc", "/sys"}, func(dir string) bool { return isWithin(target, dir) }) {
		return "a file of the kernel"
	}
	return ""
}

// LinksToSecret is the part of CheckLink that finds secrets, and files in secret directories.
func LinksToSecret(input, target string) bool {
	info, err := os.Stat(target)
	return err == nil && isSecretFile(target, info) || slices.ContainsFunc(enteredDirs(input, target), HasSecretName)
}

// enteredDirs returns the names of the directories above target that are not above input too.
func enteredDirs(input, target string) (names []string) {
	for dir := filepath.Dir(target); !isWithin(input, dir) && filepath.Dir(dir) != dir; dir = filepath.Dir(dir) {
		names = append(names, filepath.Base(dir))
	}
	return names
}

func isWithin(name, dir string) bool {
	rel, err := filepath.Rel(dir, name)
	return err == nil && filepath.IsLocal(rel)
}
