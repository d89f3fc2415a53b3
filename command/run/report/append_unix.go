//go:build unix

package report

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// appendsToData reports whether w is a file that has content and is open for appending, as after >>.
func appendsToData(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	return err == nil && flags&unix.O_APPEND != 0
}
