package project

import (
	"bytes"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path"
	"runtime"
	"slices"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/sheaf"
)

// usualUmask is that of a new tree.
const usualUmask = 0o022

// remoteMode returns the permissions of a task's copy of a file or directory. The task owns it, and can read it.
func remoteMode(mode fs.FileMode) fs.FileMode {
	if runtime.GOOS == "windows" { // which has only the owner's
		mode &^= usualUmask
	}
	if mode.IsDir() {
		mode |= 0o100
	}
	return mode.Perm() | 0o400
}

// UsualMode returns the permissions of a new directory, program or other file of a task, whichever a mode is.
func (t *Tree) UsualMode(mode fs.FileMode) fs.FileMode {
	if mode&0o100 != 0 {
		return 0o777 &^ t.Umask
	}
	return 0o666 &^ t.Umask
}

// StartMode returns the permissions that a task's file has unless the task changes them. local is the file of this machine.
func (t *Tree) StartMode(p string, local fs.FileInfo) fs.FileMode {
	switch e, sent := t.entries[p]; {
	case !sent:
		return t.UsualMode(0)
	case e.IsLink():
		return remoteMode(local.Mode())
	case e.Layer == Shared:
		return t.UsualMode(e.Mode)
	default:
		return remoteMode(e.Mode)
	}
}

// modesFile returns the list of what uploads do not keep: links, the times of these and of directories, and unusual permissions.
func (t *Tree) modesFile() upload.File {
	list, workDir, dirs := sheaf.WorkspaceModes{Umask: uint32(t.Umask)}, t.WorkDir(), map[string]bool{}
	addDirs := func(p string) {
		for ; !dirs[p] && !IsAncestor(p); p = path.Dir(p) {
			dirs[p] = true
		}
	}
	for p, e := range t.entries {
		if e.Mode.IsDir() {
			addDirs(p)
			continue
		}
		addDirs(path.Dir(p))
		m := sheaf.WorkspaceMode{Link: []byte(t.linkText(p, e))}
		m.Item = len(m.Link) > 0 && e.Layer == Own
		if m.Item || e.IsLink() {
			if info, err := os.Lstat(t.Local(p)); err == nil {
				m.Modified = info.ModTime().UnixNano()
			}
			if info, err := os.Stat(t.Local(p)); err == nil { // it may arrive as a copy
				e.Mode = info.Mode()
			}
		}
		mode := remoteMode(e.Mode)
		isUnusual := e.Layer != Shared && mode != t.UsualMode(mode)
		if isUnusual || m.Modified != 0 || len(m.Link) > 0 {
			m.Path, m.Mode = []byte(path.Join(workDir, p)), uint32(mode)
			list.Paths = append(list.Paths, m)
		}
	}
	for p := range t.dirs {
		addDirs(p)
	}
	for p := "."; LevelsUp(p) <= t.up; p = path.Join(p, "..") {
		dirs[p] = true
	}
	for p := range dirs {
		info, err := os.Stat(t.Local(p))
		if err != nil || t.entries[p].IsLink() { // the upload reports errors
			continue
		}
		m := sheaf.WorkspaceMode{Path: []byte(path.Join(workDir, p)), Mode: uint32(remoteMode(info.Mode()))}
		// Every run writes to the working directory and to -o. Their times would make each upload a new one.
		if _, sent := t.entries[p]; p != "." && (sent || !t.omitted[p]) {
			m.Modified = info.ModTime().UnixNano()
		}
		list.Paths = append(list.Paths, m)
	}
	slices.SortFunc(list.Paths, func(a, b sheaf.WorkspaceMode) int { return bytes.Compare(a.Path, b.Path) })
	data, _ := json.Marshal(list) // bytes and numbers
	return upload.File{Path: sheaf.WorkspaceModesFile, Size: int64(len(data)), Apart: true,
		Open: func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }}
}
