package output

import (
	"os"

	"charm.land/lipgloss/v2"
)

// Windows consoles show colors only if a program enables them.
func init() {
	lipgloss.EnableLegacyWindowsANSI(os.Stdout)
	lipgloss.EnableLegacyWindowsANSI(os.Stderr)
}
