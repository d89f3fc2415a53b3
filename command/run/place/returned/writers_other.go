//go:build !linux

package returned

// writers cannot find the processes that have a file open.
type writers struct{}

func (*writers) has(string) (open, certain bool) { return false, false }
