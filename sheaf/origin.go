package sheaf

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// Origin returns 16 hex digits that identify the origin of a source's files: its bucket, host, CID or archive. Nodes
// report the origins that they have fetched, and the scheduler places jobs accordingly. The origin of a node's own
// files is "", because they are never fetched.
func Origin(sourceURL string) string {
	scheme, rest, ok := strings.Cut(sourceURL, "://")
	if !ok || scheme == "file" {
		return ""
	}
	host, _, _ := strings.Cut(rest, "/")
	if host == "" { // a path: car:///archives/a.car
		host = rest
	}
	sum := sha256.Sum256([]byte(scheme + "://" + host))
	return hex.EncodeToString(sum[:8])
}
