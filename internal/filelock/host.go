package filelock

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/internal/wait"
)

// A process gives a sign of life once in lifeInterval. What another host has made expires after maxSilence without any.
const lifeInterval, maxSilence = time.Hour, 7 * 24 * time.Hour

var hostName = sync.OnceValue(func() string {
	name, _ := os.Hostname() // then the machine ID decides
	return name
})

// hostTag is short, since sockets are among the paths that have it.
var hostTag = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/etc/machine-id") // then the name decides
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(append(id, hostName()...)))
})

// KeepAlive gives signs of life on a file or directory until stop is called.
func KeepAlive(path string) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for wait.Sleep(ctx, lifeInterval) == nil {
			_ = netfs.Touch(path) // the next one may succeed
		}
	}()
	return stop
}

// hasExpired needs the clocks of both this machine and the server to say so.
func hasExpired(path string) bool {
	info, err := netfs.Lstat(path)
	return err == nil && time.Since(info.ModTime()) > maxSilence &&
		netfs.Measure(filepath.Dir(path)) && time.Duration(netfs.Now()-netfs.ModTime(info)) > maxSilence
}

// MkdirTemp creates the directory KIND-NUMBER, or on a network file system KIND.HOST-NUMBER. Its owner must lock it, and call KeepAlive.
func MkdirTemp(parent, kind string) (string, error) {
	if netfs.Has(parent) {
		kind += "." + hostTag()
	}
	return os.MkdirTemp(parent, kind+"-")
}

// MaySweep reports whether a path is such a directory, and is abandoned if this machine can lock it.
func MaySweep(path, kind string) bool {
	rest, isOfKind := strings.CutPrefix(filepath.Base(path), kind)
	host, number, _ := strings.Cut(rest, "-")
	if !isOfKind || host != "" && host[0] != '.' || number == "" || strings.Trim(number, "0123456789") != "" {
		return false
	}
	return host == "."+hostTag() || host == "" && !netfs.Has(filepath.Dir(path)) || hasExpired(path)
}
