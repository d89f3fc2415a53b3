// Package shareddir lets a node check that a directory is the one that the submitter of a job has at that path. It writes nothing, and
// rejects a directory only if it is certainly another one.
package shareddir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// Meta is the key in a job's meta whose value is from [Encode].
	Meta = "sheaf.shared"
	// OutMeta has the directory of an attempt's {out}, which its node syncs: a prefix and a suffix for PARTITION-ATTEMPT, both quoted.
	OutMeta = "sheaf.shared-out"
	// timeResolution is that of the coarsest file systems, in seconds.
	timeResolution = 2
)

// Dir is a directory as one machine sees it.
type Dir struct {
	Path     []byte // absolute; as bytes, because it need not be UTF-8, and meta is a template
	Seen     int64  // Unix time
	Modified int64  // Unix time
	Type     uint32 // of its file system
	Inode    uint64 // 0 unless it is the same for all mounts
	Local    bool   // it is on a disk of that machine, or in its memory
	Device   uint64
	Boot     string // identifies the running kernel; "" if that is unknown

	changed, booted int64 // Unix times
}

// Stat describes the directory at an absolute path.
func Stat(path string) (Dir, error) {
	info, err := os.Stat(path)
	if err != nil {
		return Dir{}, err
	}
	now := time.Now().Unix()
	d := Dir{Path: []byte(path), Seen: now, Modified: min(info.ModTime().Unix(), now)}
	d.addSystem(info)
	return d, nil
}

// Encode returns the value of [Meta].
func Encode(dirs ...Dir) string {
	data, _ := json.Marshal(dirs) // strings and numbers
	return string(data)
}

// Check returns an error if this node does not have one of the directories in a job's meta. Tasks have their own copy of each private
// directory. It may block on a network file system.
func Check(meta map[string]string, node string, private ...string) error {
	var dirs []Dir
	if value := meta[Meta]; value != "" {
		if err := json.Unmarshal([]byte(value), &dirs); err != nil {
			return sheaf.Invalid.Errorf("read meta %q: %v", Meta, err).WithHint("remove that key")
		}
	}
	for _, d := range dirs {
		path, problem := string(d.Path), d.problem()
		if problem != "" {
			refresh(path)
			problem = d.problem()
		}
		if slices.ContainsFunc(private, func(dir string) bool { return sheaf.PathWithin(path, dir) }) {
			problem = "gives its tasks a private"
		}
		if problem != "" {
			return fmt.Errorf("node %s %s %q: use a directory that the nodes share with you, or run on a cluster or SSH hosts without "+
				"-shared-fs, which sends the files", node, problem, path)
		}
	}
	return nil
}

func (d Dir) problem() string {
	switch here, err := Stat(string(d.Path)); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return "does not see"
	case err == nil && d.differs(here): // tasks may have access that the agent lacks
		return "has a different directory at"
	}
	return ""
}

// differs reports whether what a node sees now cannot be d.
func (d Dir) differs(here Dir) bool {
	switch {
	case d.Inode != 0 && here.Inode != 0 && d.Inode != here.Inode: // a gateway to another network file system may renumber
		return d.Local || here.Local || d.Type == here.Type
	case !here.Local: // its times may be cached
		return false
	case !d.Local || d.Boot == "" || here.Boot == "":
	case d.Boot == here.Boot:
		return d.Device != here.Device
	case here.booted < d.Seen: // two machines, which have the same inodes if they are from one image
		return true
	}
	return here.changed < d.Modified-timeResolution
}
