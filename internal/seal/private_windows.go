package seal

import "io/fs"

// IsPrivate reports whether a file with a key is closed to other users.
func IsPrivate(info fs.FileInfo) bool { return info.Mode()&0o077 == 0 }
