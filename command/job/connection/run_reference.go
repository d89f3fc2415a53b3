package connection

import (
	"cmp"
	"os"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// These files describe the last submitted run. The first holds its ID, the others the ID and its region or namespace. The
// repeated ID shows whether they belong together: 0.1.0 and 0.2.0 have not updated all of them.
const (
	lastRunFile       = "last"
	lastRegionFile    = "last-region"
	lastNamespaceFile = "last-namespace"
)

// SaveLastRun records the run that `last` refers to, with its namespace and the selected region. It ignores errors, because they
// must not fail a submission.
func (s *Settings) SaveLastRun(run sheaf.RunStub) {
	id := string(run.ID)
	_ = os.MkdirAll(configFile(""), 0o700)
	_ = os.WriteFile(configFile(lastRunFile), []byte(id), 0o600)
	_ = os.WriteFile(configFile(lastRegionFile), []byte(id+" "+s.Config().Region), 0o600)
	_ = os.WriteFile(configFile(lastNamespaceFile), []byte(id+" "+run.Namespace), 0o600)
}

// readLastScope returns the region or namespace that a file holds for a run, or "".
func readLastScope(name, run string) string {
	b, _ := os.ReadFile(configFile(name)) // the file is optional
	id, value, _ := strings.Cut(string(b), " ")
	if id == run {
		return value
	}
	return ""
}

// LocalRun returns the last local run if name refers to it, or nil. `last` does, unless a run was submitted to a cluster since, or flags
// select an agent.
func (s *Settings) LocalRun(name string) *statedir.Last {
	last := statedir.FindLast()
	if last == nil || s.Flags.Address != "" || s.Flags.Region != "" {
		return nil
	}
	if name == string(last.Run) {
		return last
	}
	info, err := os.Stat(configFile(lastRunFile))
	submittedSince := err == nil && info.ModTime().After(last.Submitted)
	if name != "last" || submittedSince {
		return nil
	}
	return last
}

// ResolveRun resolves `last`, and selects its region and namespace unless flags do. The API resolves all other names.
func (s *Settings) ResolveRun(name string) (string, error) {
	if name != "last" {
		if err := sheaf.CheckName("run", name); err != nil {
			return "", err
		}
		return name, nil
	}
	b, err := os.ReadFile(configFile(lastRunFile))
	run := strings.TrimSpace(string(b))
	if err != nil || run == "" {
		return "", exit.Usagef("you have not submitted a run yet: `agent job list` lists all runs")
	}
	s.Flags.Region = cmp.Or(s.Flags.Region, readLastScope(lastRegionFile, run))
	namespace := readLastScope(lastNamespaceFile, run)
	if namespace != cmp.Or(s.Config().Namespace, sheaf.DefaultNamespace) {
		s.Flags.Namespace = cmp.Or(s.Flags.Namespace, namespace)
	}
	return run, nil
}

// ParsePartition splits JOB/17. Without a partition, index is -1.
func ParsePartition(ref string) (run string, index int, err error) {
	name, number, found := strings.Cut(ref, "/")
	index = -1
	if found {
		index, err = strconv.Atoi(number)
		if err != nil || index < 0 {
			return "", 0, exit.Usagef("invalid partition %q: write it as %s/17", number, name)
		}
	}
	return name, index, nil
}
