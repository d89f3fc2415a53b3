// Package startheap lets the heap grow to 16 MB before Go first collects it. Initializing the program's packages allocates more than Go's
// own minimum, and that collection would take a fifth of a short command's time. It imports nothing that has to be initialized, so that it
// comes first.
package startheap

import _ "unsafe" // for linkname

const percent = 400

//go:linkname setGCPercent runtime/debug.setGCPercent
func setGCPercent(int32) int32

var previous = setGCPercent(percent)

// End restores the setting with which the process has started.
func End() { setGCPercent(previous) }
