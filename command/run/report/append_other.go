//go:build !unix

package report

import (
	"io"
)

// appendsToData returns false: how a file was opened is unknown here.
func appendsToData(io.Writer) bool { return false }
