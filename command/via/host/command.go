package host

import (
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
)

// commandName is the hidden command of all processes that -via starts on a host.
const commandName = "via-host"

// relayVariable tells a command that it already runs on the host of its -via, and where its stderr is shown.
const (
	relayVariable   = "SHEAF_VIA"
	relayToFile     = "file"
	relayToTerminal = "terminal"
)

// TakeRelay reports whether this is the command of -via on the host, and whether a terminal shows its stderr. Tasks do not inherit the
// answer.
func TakeRelay() (isOnHost, toTerminal bool) {
	value := os.Getenv(relayVariable)
	_ = os.Unsetenv(relayVariable) // the name is valid
	return value == relayToFile || value == relayToTerminal, value == relayToTerminal
}

// NewCommand returns the hidden command. It calls linger if it must not be cut short after a signal.
func NewCommand(linger func()) *cobra.Command {
	c := &cobra.Command{Use: commandName, Short: "Run the side of -via on a host", Hidden: true, DisableFlagParsing: true,
		Args: cobra.RangeArgs(1, 4)}
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case len(args) == 4 && args[0] == "serve" && args[1] == protocol:
			output.IgnoreSIGPIPE() // what has arrived is still recorded
			return Serve(c.Context(), standardStreams{os.Stdin, os.Stdout}, args[2], args[3])
		case len(args) == 1 && args[0] == "supervise":
			linger()
			return supervise(c.Context())
		case len(args) == 1 && args[0] == "become":
			return become()
		}
		return exit.Usagef("the agent for the host is of another release than your command\nname the right one with -agent-binary")
	}
	return c
}

// standardStreams is the connection of a login.
type standardStreams struct {
	io.ReadCloser
	io.WriteCloser
}

func (s standardStreams) Close() error {
	return errors.Join(s.ReadCloser.Close(), s.WriteCloser.Close())
}
