package harness

import (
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
)

func init() {
	if os.Getenv("GOTRACEBACK") == "none" {
		return
	}
	if f, err := os.OpenFile(%q, os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_ = debug.SetCrashOutput(f, debug.CrashOptions{})
		_ = f.Close()
	}
}
`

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
	return check, errors.Join(os.WriteFile(log, nil, 0o600), os.Chmod(log, 0o666), os.WriteFile(overlay, files, 0o600),
		os.WriteFile(source, fmt.Appendf(nil, crashSource, log), 0o600), build(out, pkg, env, flags...))
}
