package result

import "golang.org/x/sys/windows"

// Errors of a full disk.
const (
	errFull  = windows.ERROR_DISK_FULL
	errQuota = windows.ERROR_HANDLE_DISK_FULL
)

// errNoPrivilege is the error for a link that the user may not create: only administrators and, in developer mode,
// everybody may.
const errNoPrivilege = windows.ERROR_PRIVILEGE_NOT_HELD

// errNoLinks is the error of disks without symbolic links, such as FAT.
const errNoLinks = windows.ERROR_INVALID_FUNCTION

// unpolled is a flag for opening files that only other systems need.
const unpolled = 0

// move renames a file of d to a name in another directory.
func (d *directory) move(name string, to *directory, as string) error {
	return d.folder.Rename(d.name+"/"+name, to.name+"/"+as)
}
