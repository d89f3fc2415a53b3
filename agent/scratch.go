//go:build linux

package agent

import "github.com/sheaf-run/agent/client/scratch"

// TempDir creates a directory on a disk, for [Options.ServerDir]. If this process is killed, a later one removes it.
func TempDir() (path string, remove func() error, err error) {
	d, err := scratch.New()
	if err != nil {
		return "", nil, err
	}
	return d.Path, d.Remove, nil
}
