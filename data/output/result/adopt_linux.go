package result

import (
	"bytes"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxAttributes bounds the names of a file's extended attributes, in bytes. Files with more are copied.
const maxAttributes = 1 << 10

// sameOwnership reports whether f is indistinguishable from model, a file that this process created in the result: it has no
// other hard link, and the same file system, owner and extended attributes. Those include ACLs, security labels and capabilities.
func sameOwnership(f, model *os.File, info, modelInfo os.FileInfo) bool {
	a, ok := info.Sys().(*syscall.Stat_t)
	b, ok2 := modelInfo.Sys().(*syscall.Stat_t)
	if !ok || !ok2 || a.Nlink != 1 || a.Dev != b.Dev || a.Uid != b.Uid || a.Gid != b.Gid {
		return false
	}
	names, ok := attributeNames(f)
	others, ok2 := attributeNames(model)
	if !ok || !ok2 || !bytes.Equal(names, others) {
		return false
	}
	for name := range bytes.SplitSeq(names, []byte{0}) {
		if len(name) == 0 {
			continue
		}
		var value, other [maxAttributes]byte
		n, err := unix.Fgetxattr(int(f.Fd()), string(name), value[:])
		m, err2 := unix.Fgetxattr(int(model.Fd()), string(name), other[:])
		if err != nil || err2 != nil || !bytes.Equal(value[:n], other[:m]) {
			return false
		}
	}
	return true
}

func attributeNames(f *os.File) ([]byte, bool) {
	var names [maxAttributes]byte
	n, err := unix.Flistxattr(int(f.Fd()), names[:])
	if err == unix.ENOTSUP {
		return nil, true
	}
	return names[:max(n, 0)], err == nil
}
