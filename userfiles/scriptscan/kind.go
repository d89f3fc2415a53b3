// Package scriptscan recognizes users' scripts, and finds what they refer to without running them. Its results are guesses: callers check
// them against the files that exist, and decide what follows. Package shellscript parses and expands the scripts of shells.
package scriptscan

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// maxTextBytes is the size of the largest file that ReadText reads. Larger ones are data or generated code.
const maxTextBytes = 256 << 10

var (
	shellExts = []string{".bash", ".ksh", ".sh", ".zsh"}
	codeExts  = append([]string{".awk", ".cjs", ".go", ".groovy", ".jar", ".java", ".jl", ".jq", ".js", ".lua", ".m", ".mjs", ".mk", ".php",
		".pl", ".pm", ".py", ".pyx", ".pyz", ".r", ".rb", ".rmd", ".scala", ".sed", ".so", ".sql", ".tcl", ".ts"}, shellExts...)
	shellShebang = lazy.Regexp(`^#!.*\b(ba|da|k|z)?sh\b`)
)

func ext(name string) string { return strings.ToLower(path.Ext(name)) }

// HasCodeExt reports whether a file's extension is that of code in any language, whether text or not.
func HasCodeExt(name string) bool { return slices.Contains(codeExts, ext(name)) }

// IsShell reports whether a file is a script for a POSIX shell.
func IsShell(name, text string) bool {
	return slices.Contains(shellExts, ext(name)) || shellShebang.MatchString(text)
}

// IsExecutable reports whether Linux can run a file that begins with head.
func IsExecutable(head []byte) bool {
	magic := string(head[:min(len(head), 4)])
	return strings.HasPrefix(magic, "#!") || magic == "\x7fELF"
}

// ReadText returns the content of a regular file that is small enough for a script, or "". It may be binary.
func ReadText(name string) string {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() || info.Size() > maxTextBytes {
		return ""
	}
	data, _ := os.ReadFile(name) // the upload or the task reports errors
	return string(data)
}
