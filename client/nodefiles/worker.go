package nodefiles

import (
	"crypto/sha256"
	"fmt"
	"io"
	"path"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// outputOption matches an option whose value is likely a file that the program writes.
var outputOption = lazy.Regexp(`(?i)^(-o|-.*(log|out).*)$`)

// WorkerVersion returns a value that changes with the sizes and times of the files that the command line names, unless it looks as if
// the task writes to them. A worker serves a later run only while that value stays.
func (t Task) WorkerVersion() [sha256.Size]byte {
	sum := sha256.New()
	for _, reading := range shellscript.Readings {
		t.writeInputs(sum, reading)
	}
	return [sha256.Size]byte(sum.Sum(nil))
}

// writeInputs writes the state of those files to a hash.
func (t Task) writeInputs(sum io.Writer, reading shellscript.Reading) {
	names := []string{t.program(), t.command()}
	for _, arg := range t.args() {
		split := words(arg, reading)
		if len(split) > 1 && path.IsAbs(arg) { // it may be one path
			split = append(split, arg)
		}
		names = append(names, split...)
	}
	previous := ""
	dir, _ := t.Config["work_dir"].(string)
	for _, word := range names {
		name := word
		if !path.IsAbs(name) {
			name = path.Join(dir, name)
		}
		switch {
		case previous == "cd":
			dir = name
		case precedesOutput(previous), !path.IsAbs(name):
		default:
			if info := t.statFile(name); info != nil {
				_, _ = fmt.Fprintf(sum, "%q %d %d\n", name, info.Size(), info.ModTime().UnixNano()) // never fails
			}
		}
		if previous != "tee" || word != "-a" {
			previous = word
		}
	}
}

// precedesOutput reports whether the word after this one is likely a file that the task writes.
func precedesOutput(word string) bool {
	return word == ">" || word == "tee" || outputOption.MatchString(word)
}
