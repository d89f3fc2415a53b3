package userfile

import "os"

// IsWritable reports whether the user may create files in a directory. On Windows, the only way to find out is to try.
func IsWritable(dir string) bool {
	f, err := os.CreateTemp(dir, ".sheaf-*")
	if err != nil {
		return false
	}
	_ = f.Close()
	return os.Remove(f.Name()) == nil
}

// IsPrivate is true for every mode: Windows files have none, and only the user, administrators and the system can read the
// user's configuration directory.
func IsPrivate(uint32) bool { return true }

// EOFKey is the key that ends typed input.
const EOFKey = "Ctrl-Z and Enter"

// HasData reports whether a pipe is known to have data now. Windows pipes cannot be polled.
func HasData(*os.File) bool { return false }
