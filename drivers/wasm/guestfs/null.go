package guestfs

import (
	"io/fs"
	"slices"
	"strings"

	experimentalsys "github.com/tetratelabs/wazero/experimental/sys"
	"github.com/tetratelabs/wazero/sys"
)

// isNull reports whether a path is /dev/null. There is no /dev, so that an output can have a directory of that name.
func isNull(p string) bool {
	return strings.HasSuffix(p, "null") && slices.Equal(segments(p), []string{"dev", "null"})
}

var nullStat = sys.Stat_t{Mode: fs.ModeDevice | fs.ModeCharDevice | 0o666, Nlink: 1}

// null is an open /dev/null.
type null struct {
	experimentalsys.UnimplementedFile
}

// Stat implements wazero's interface, as do the methods below.
func (null) Stat() (sys.Stat_t, experimentalsys.Errno) { return nullStat, 0 }

func (null) Read([]byte) (int, experimentalsys.Errno) { return 0, 0 }

func (null) Pread([]byte, int64) (int, experimentalsys.Errno) { return 0, 0 }

func (null) Write(b []byte) (int, experimentalsys.Errno) { return len(b), 0 }

func (null) Pwrite(b []byte, _ int64) (int, experimentalsys.Errno) { return len(b), 0 }

func (null) Seek(int64, int) (int64, experimentalsys.Errno) { return 0, 0 } //nolint:govet // the signature is wazero's

func (null) SetAppend(bool) experimentalsys.Errno { return 0 }
