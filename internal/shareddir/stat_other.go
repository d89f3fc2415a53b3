//go:build !linux

package shareddir

import "io/fs"

func (d *Dir) addSystem(fs.FileInfo) {}

func refresh(string) {}
