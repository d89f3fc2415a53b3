package main

import _ "unsafe" // for the link to Go's variable

//go:linkname deleteOnOldDisks internal/syscall/windows.TestDeleteatFallback
var deleteOnOldDisks bool

// Wine 8 cannot delete files in the way that Go prefers, and Go does not notice. So this makes Go use the way for old
// disks.
func init() { deleteOnOldDisks = true }
