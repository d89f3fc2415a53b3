package harness

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// crashSource is added to a main package. The child that parses a jobspec has no tracebacks: it may crash, and its parent reports that.
const crashSource = `package main

import (
	"os"
	"runtime/debug"
	"strings"
)

var crashLog = %q

func init() {
	if os.Getenv("GOTRACEBACK") == "none" {
		return
	}
	if f, err := os.OpenFile(strings.TrimRight(crashLog, " "), os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_ = debug.SetCrashOutput(f, debug.CrashOptions{})
		_ = f.Close()
	}
}
`

// crashLogPlaceholder stands for the path of the log while the program is built, so that all suites share one build. Each writes its own
// path into its copy. A variable would not reach the processes that tests start with an environment of their own.
var crashLogPlaceholder = pad("<the path of the crash log>")

func pad(path string) string { return fmt.Sprintf("%-512s", path) }

// buildWithCrashLog is Build for a program whose processes also write their panics and fatal errors to a file, whatever a script does
// with their stderr and exit code. check returns them.
func buildWithCrashLog(out, pkg string) (check func() error, err error) {
	dir, err := exec.Command("go", "list", "-find", "-f", "{{.Dir}}", pkg).Output()
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", pkg, err)
	}
	log, source, overlay := out+".crashes", out+".go", out+".json"
	added := filepath.Join(strings.TrimSpace(string(dir)), "crash_log.go")
	files, _ := json.Marshal(map[string]map[string]string{"Replace": {added: source}})
	check = func() error {
		crashes, err := os.ReadFile(log)
		if len(crashes) > 0 {
			return fmt.Errorf("%s has crashed during the tests:\n%s", filepath.Base(out), crashes)
		}
		return err
	}
	env, flags := []string(nil), []string{"-overlay", overlay}
	if detectRaces {
		env, flags = []string{"CGO_ENABLED=1"}, append(flags, "-race")
	}
	err = errors.Join(os.WriteFile(log, nil, 0o600), os.Chmod(log, 0o666), os.WriteFile(overlay, files, 0o600),
		os.WriteFile(source, fmt.Appendf(nil, crashSource, crashLogPlaceholder), 0o600), build(out, pkg, env, flags...))
	if err != nil {
		return nil, err
	}
	return check, replaceInFile(out, crashLogPlaceholder, pad(log))
}

// replaceInFile overwrites a string by one of the same length.
func replaceInFile(path, old, replacement string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	offset := bytes.Index(content, []byte(old))
	if offset < 0 || len(replacement) != len(old) {
		return fmt.Errorf("%s has no place for %q", path, replacement)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(replacement), int64(offset))
	return errors.Join(err, f.Close())
}
