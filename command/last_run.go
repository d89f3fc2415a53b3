package command

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// lastFile returns the path of the file with the ID of the user's last submitted run.
func lastFile() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "sheaf", "last"), nil
}

// rememberLast stores the run that `last` means from now on, with its namespace and the selected region. It ignores errors,
// because they must not fail a submission.
func (e *env) rememberLast(run sheaf.RunStub) {
	path, err := lastFile()
	if err != nil || os.MkdirAll(filepath.Dir(path), 0o700) != nil {
		return
	}
	_ = os.WriteFile(path, []byte(run.ID), 0o600)
	for suffix, value := range map[string]string{regionSuffix: e.apiConfig().Region, namespaceSuffix: run.Namespace} {
		_ = os.WriteFile(path+suffix, []byte(string(run.ID)+" "+value), 0o600)
	}
}

// The files with these suffixes hold the run's ID and its region or namespace. They are separate, because 0.1.0 and 0.2.0 read
// their files whole, and they repeat the ID, because those versions do not update all of them.
const (
	regionSuffix    = "-region"
	namespaceSuffix = "-namespace"
)

// readLastScope returns the region or namespace that a file holds for a run, or "".
func readLastScope(path, run string) string {
	b, _ := os.ReadFile(path) // the file is optional
	if id, value, _ := strings.Cut(string(b), " "); id == run {
		return value
	}
	return ""
}

// runRef resolves `last`, and selects its region and namespace unless flags do. The API resolves all other names.
func (e *env) runRef(name string) (string, error) {
	if name != "last" {
		if err := sheaf.CheckName("run", name); err != nil {
			return "", err
		}
		return name, nil
	}
	path, err := lastFile()
	if err != nil {
		return "", fmt.Errorf("find the last submission: %w", err)
	}
	b, err := os.ReadFile(path)
	run := strings.TrimSpace(string(b))
	if err != nil || run == "" {
		return "", usage("you have not submitted a run yet: `agent job list` lists all runs")
	}
	e.connect.Region = cmp.Or(e.connect.Region, readLastScope(path+regionSuffix, run))
	if namespace := readLastScope(path+namespaceSuffix, run); namespace != cmp.Or(e.apiConfig().Namespace, sheaf.DefaultNamespace) {
		e.connect.Namespace = cmp.Or(e.connect.Namespace, namespace)
	}
	return run, nil
}
