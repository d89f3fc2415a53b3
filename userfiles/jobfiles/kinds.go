package jobfiles

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Argv returns the program and arguments of a task, as templates.
func Argv(t *sheaf.Task) (argv []string) {
	for _, name := range []string{"command", "entrypoint", "args"} {
		switch v := t.Config[name].(type) {
		case string:
			argv = append(argv, v)
		case []any:
			for _, x := range v {
				argv = append(argv, fmt.Sprint(x))
			}
		}
	}
	if t.Driver == "containerd" && len(argv) > 0 && argv[0] == "-c" { // the image's entrypoint is a shell
		return append([]string{"sh"}, argv...)
	}
	return argv
}

// IsRegular reports whether a path leads to a regular file.
func IsRegular(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// Index returns the position of the file with a path, or -1.
func Index(files []sheaf.JobFile, path string) int {
	return slices.IndexFunc(files, func(f sheaf.JobFile) bool { return f.Path == path })
}

// InVirtualEnv reports whether a program belongs to an environment of Python, conda or npm, and finds that by its own path.
func InVirtualEnv(program string) bool {
	info, err := os.Lstat(program)
	if err != nil {
		return false
	}
	if info.Mode()&os.ModeSymlink == 0 && IsScript(program) {
		return false // a script names its interpreter, so a copy works
	}
	root := filepath.Dir(filepath.Dir(program))
	return filepath.Base(root) == "node_modules" || ignore.IsEnvironment(root)
}

// IsScript reports whether a file that cannot be executed is a script, and not a jobspec. It knows fewer languages than
// scriptscan, because a job is sent even the secrets and ignored files that such a script names.
func IsScript(name string) bool {
	magic, err := userfile.ReadFile(name, 2)
	if err != nil {
		return false
	}
	return string(magic) == "#!" || slices.Contains([]string{".sh", ".bash", ".py", ".pl", ".rb", ".R", ".js"}, filepath.Ext(name))
}

// IsExecutable reports whether a file can be run. On Windows, which has no such mode, its content decides.
func IsExecutable(hostPath string, info fs.FileInfo) bool {
	if runtime.GOOS != "windows" {
		return info.Mode()&0o111 != 0
	}
	magic, _ := userfile.ReadFile(hostPath, 4) // an unreadable file cannot be run
	return scriptscan.IsExecutable(magic)
}
