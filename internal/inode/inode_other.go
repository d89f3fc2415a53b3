//go:build !linux && !darwin

package inode

import "io/fs"

// Of returns the zero state: a listing has neither a change time nor the number of a file.
func Of(fs.FileInfo) State { return State{} }
