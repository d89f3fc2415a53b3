//go:build !unix

package deliver

// SetLinkTime does nothing on this system.
func SetLinkTime(string, int64) {}
