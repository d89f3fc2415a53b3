package source

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// keptFormat is the content of a file in StampDir: the size, the modification and change times, and the stamp. Its name is the inode.
// All are on one file system, whose device number differs between machines.
const keptFormat = "%d %d %d %d.\n"

func (c Config) keptPath(state inodeState) string {
	return filepath.Join(c.StampDir, strconv.FormatUint(state.inode, 10))
}

func (c Config) loadStamp(now inodeState) (stamp uint64, found bool) {
	data, _ := os.ReadFile(c.keptPath(now)) // then it does not parse
	kept := now
	_, err := fmt.Sscanf(string(data), keptFormat, &kept.size, &kept.mtime, &kept.ctime, &stamp)
	return stamp, err == nil && kept == now
}

// keepStamp ignores errors, after which the file is read again.
func (c Config) keepStamp(s inodeState, stamp uint64) {
	_ = os.MkdirAll(c.StampDir, 0o700)
	_ = os.WriteFile(c.keptPath(s), fmt.Appendf(nil, keptFormat, s.size, s.mtime, s.ctime, stamp), 0o600)
}
