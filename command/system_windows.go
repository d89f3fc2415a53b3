package command

import (
	"os"

	"charm.land/lipgloss/v2"
)

// Consoles show colours only if a program asks for them.
func init() {
	lipgloss.EnableLegacyWindowsANSI(os.Stdout)
	lipgloss.EnableLegacyWindowsANSI(os.Stderr)
}

// writable reports whether the user may create files in a folder. Only an attempt tells that on Windows.
func writable(dir string) bool {
	f, err := os.CreateTemp(dir, ".sheaf-*")
	if err != nil {
		return false
	}
	_ = f.Close()
	return os.Remove(f.Name()) == nil
}

// private is true for every mode: Windows files have none, and only the user, administrators and the system can read the
// user's configuration directory.
func private(uint32) bool { return true }

// endOfInput is the key that ends typed input.
const endOfInput = "Ctrl-Z and Enter"

// readable reports whether a pipe is known to have data now. Windows pipes cannot be polled.
func readable(*os.File) bool { return false }
