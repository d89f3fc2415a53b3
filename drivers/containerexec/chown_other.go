//go:build !amd64 && !arm64

package containerexec

// On other architectures, the filter matches no call.
const auditArch = 0

var chownCalls []uint32
