package fileversion

import (
	"io/fs"
	"unsafe"

	"golang.org/x/sys/windows"
)

// basicInfo is FILE_BASIC_INFO.
type basicInfo struct {
	_, _, _ windows.Filetime
	changed windows.Filetime
	_       uint64
}

// findState leaves Changed 0 if the file system has no change time, as with FAT.
func findState(path string, info fs.FileInfo) State {
	s := State{Size: info.Size(), Modified: info.ModTime().UnixNano()}
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return s
	}
	const sharesAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	handle, err := windows.CreateFile(name, windows.FILE_READ_ATTRIBUTES, sharesAll, nil, windows.OPEN_EXISTING, 0, 0)
	if err != nil {
		return s
	}
	defer func() { _ = windows.CloseHandle(handle) }() // only read
	var basic basicInfo
	err = windows.GetFileInformationByHandleEx(handle, windows.FileBasicInfo, (*byte)(unsafe.Pointer(&basic)), uint32(unsafe.Sizeof(basic)))
	if err == nil && basic.changed != (windows.Filetime{}) {
		s.Changed = basic.changed.Nanoseconds()
	}
	return s
}

func hasWeakKey(_ string, _ fs.FileInfo, s State) bool { return s.Changed == 0 }
