package command

import (
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
)

func TestRenameProgram(t *testing.T) {
	root := rootCommand(newEnv("test", new(output.UI)))
	for message, want := range map[string]string{
		"see `agent -help`, or: agent job list\n  agent [command]": "see `sheaf -help`, or: sheaf job list\n  sheaf [command]",
		"to continue: agent run -resume -- agent run x":            "to continue: sheaf run -resume -- agent run x",
		"the agent version of an agent that runs /bin/agent start": "the agent version of an agent that runs /bin/agent start",
	} {
		if got := renameProgram(root, typedName("/usr/bin/Sheaf.exe"), message); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
