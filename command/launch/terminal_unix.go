//go:build unix

package launch

import "os/exec"

// Terminal is the file from which the user's answers are read.
const Terminal = "/dev/tty"

// shielded returns a command that can prompt on the terminal, but outlasts Ctrl-C.
func shielded(name string, args ...string) *exec.Cmd {
	cmd := exec.Command("sh", append([]string{"-c", `trap '' HUP INT TERM; exec "$@"`, "sh", name}, args...)...)
	dieWithParent(cmd)
	return cmd
}
