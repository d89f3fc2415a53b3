package s3

import (
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
)

// startAfterSupport says how a service treats a start-after that is no key. A listing invents such values to skip directories, and to
// divide itself. Until it knows that they work, it follows only continuation tokens.
type startAfterSupport uint8

const (
	startAfterUnknown startAfterSupport = iota
	startAfterBytewise
	startAfterIgnored
	// startAfterByDirectory compares name by name, as SeaweedFS does: "a/x" precedes "a.csv". Invented values would skip objects.
	startAfterByDirectory
)

// probeStartAfter tests the service with a directory D of a page, if that has any. Bytewise, the first key after all that begin with
// "D." is in "D/". It returns errUnsorted if the service has another order.
func (l *listing) probeStartAfter(objects []objectInfo) error {
	dir := l.lastDir(objects)
	if dir == "" {
		return nil
	}
	after := dir + "." + lastRune
	next, err := l.firstKey(l.root, after)
	switch {
	case err != nil:
		return err
	case strings.HasPrefix(next, dir+"/"):
		l.startAfter = startAfterBytewise
	case next != "" && next <= after:
		l.startAfter = startAfterIgnored
	default:
		if exists, err := l.s.isDir(l.ctx, dir); err != nil || !exists { // it has just been removed, so the next page decides
			return err
		}
		l.startAfter = startAfterByDirectory
		return errUnsorted
	}
	return nil
}

// probeWithRoot is the same test for a long listing without directories, with the root as D. Only a success counts: a policy may deny a
// prefix without the slash.
func (l *listing) probeWithRoot() {
	dir, hasRoot := strings.CutSuffix(l.root, "/")
	if !hasRoot {
		return
	}
	if next, err := l.firstKey(dir, dir+"."+lastRune); err == nil && strings.HasPrefix(next, l.root) {
		l.startAfter = startAfterBytewise
	}
}

// lastDir returns the last directory right below the root that has one of some objects, without its slash, or "".
func (l *listing) lastDir(objects []objectInfo) string {
	for _, o := range slices.Backward(objects) {
		if name, _, isDir := strings.Cut(strings.TrimPrefix(o.key, l.root), "/"); isDir && name != "" {
			return l.root + name
		}
	}
	return ""
}

// firstKey returns the key with a prefix that the service lists first after a value, or "".
func (l *listing) firstKey(prefix, after string) (string, error) {
	options := minio.ListObjectsOptions{Prefix: prefix, Recursive: true, StartAfter: after, MaxKeys: 1}
	for o := range l.s.client.ListObjectsIter(l.ctx, l.s.bucket, options) {
		if o.Err != nil {
			return "", l.wrapError(o.Err)
		}
		return o.Key, nil
	}
	return "", l.ctx.Err()
}
