package cluster

import (
	"bytes"
	"debug/buildinfo"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
)

// self is the binary of this process.
const self = "/proc/self/exe"

// programs are the places of the service's binary. The unit has the first; another program may have taken that name.
var programs = []string{"/usr/local/bin/agent", "/usr/local/bin/sheaf"}

// packagedProgram is the binary in the unit of a package.
const packagedProgram = "/usr/bin/agent"

// program returns the binary that the service runs, which may be missing yet. It returns "" if an operator has chosen the command.
func (s Service) program() (string, error) {
	unit, dropIns := unitFiles()
	if unit == "" {
		for _, isSuitable := range []func(string) bool{isSelf, func(path string) bool { return !exists(path) || isSheaf(path) }} {
			if i := slices.IndexFunc(programs, isSuitable); i >= 0 {
				return programs[i], s.checkVersion(programs[i])
			}
		}
		return "", exit.Usagef("the service needs Sheaf at %s, and both are other programs\nmove one aside", strings.Join(programs, " or "))
	}
	path, _, _ := strings.Cut(setting("ExecStart", append([]string{unit}, dropIns...)...), " ")
	switch {
	case !slices.Contains(programs, path) && path != packagedProgram:
		return "", nil
	case exists(path) && !isSheaf(path):
		return "", exit.Usagef("%s runs %s, which is another program\nremove the unit, and repeat this command", unit, path)
	}
	return path, s.checkVersion(path)
}

func (s Service) checkVersion(path string) error {
	if s.IsNew && exists(path) && !isSelf(path) {
		return exit.Usagef("the service would run %s, which is another build of Sheaf\n"+
			"replace it with this one, or run this command with it", path)
	}
	return nil
}

// isSheaf reports whether a file is any version of this program. It does not run the file.
func isSheaf(path string) bool {
	own, ok := debug.ReadBuildInfo()
	other, err := buildinfo.ReadFile(path)
	return ok && err == nil && other.Main.Path == own.Main.Path
}

func isSelf(path string) bool {
	own, ownErr := os.Stat(self)
	other, err := os.Stat(path)
	if ownErr != nil || err != nil || own.Size() != other.Size() {
		return false
	}
	if os.SameFile(own, other) {
		return true
	}
	a, ownErr := os.ReadFile(self)
	b, err := os.ReadFile(path)
	return ownErr == nil && err == nil && bytes.Equal(a, b)
}

// installProgram copies this binary to where the unit expects it, unless that is "". A confined server could not read it in a home.
func installProgram(path string) error {
	if path == "" || exists(path) {
		return nil
	}
	content, err := os.ReadFile(self)
	if err != nil {
		return err
	}
	return install(path, content, 0o755)
}
