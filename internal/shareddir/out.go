package shareddir

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// EncodeOut returns the value of OutMeta.
func EncodeOut(prefix, suffix string) string { return fmt.Sprintf("%q %q", prefix, suffix) }

// SyncOut returns the error of a write to the {out} of an attempt on this machine. A job without OutMeta has none.
func SyncOut(meta map[string]string, partition, attempt uint32) error {
	if meta[OutMeta] == "" {
		return nil
	}
	var prefix, suffix string
	_, _ = fmt.Sscanf(meta[OutMeta], "%q %q", &prefix, &suffix) // then it names no staging directory
	dir := filepath.Clean(fmt.Sprintf("%s%d-%d%s", prefix, partition, attempt, suffix))
	if !strings.Contains(dir, "/"+workdir.OutName) || !netfs.Has(filepath.Dir(dir)) {
		return nil
	}
	return netfs.SyncTree(dir)
}
