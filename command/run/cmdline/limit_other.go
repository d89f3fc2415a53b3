//go:build !linux

package cmdline

// argumentLimit returns the bytes that the arguments and variables of a program may take on any Linux node.
func argumentLimit() int { return 128 << 10 }
