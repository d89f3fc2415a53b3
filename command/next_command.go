package command

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

// commandLine matches possible command lines in a text, up to its flags and arguments.
var commandLine = regexp.MustCompile(`\bagent( [a-z][a-z-]*)+`)

// atHome are the commands, or groups of them, that use no agent, or always the connected one.
var atHome = []string{
	"completion", "dev", "fmt", "gossip", "help", "manual", "start", "tls", "job convert", "job init", "node adopt",
	"operator raft recover", "operator raft reset",
	"operator snapshot inspect", "secret keygen", "server leave",
}

// next adds -region to the command lines in a text for the user, if the user has set that flag and the environment does
// not select the same region. So the commands work when pasted, also those in the hints of agents.
func (e *env) next(text string) string {
	region := e.connect.Region
	if e.commands == nil || e.ephemeral || region == "" || region == allRegions || region == api.FromEnvironment().Region {
		return text
	}
	return commandLine.ReplaceAllStringFunc(text, func(line string) string {
		words, at := strings.Fields(line)[1:], e.commands
		n := 0
		for ; n < len(words); n++ { // arguments follow the command's name, or the sentence goes on
			sub := slices.IndexFunc(at.Commands(), func(c *cobra.Command) bool { return c.Name() == words[n] })
			if sub < 0 {
				break
			}
			at = at.Commands()[sub]
		}
		name := strings.Join(words[:n], " ")
		if n == 0 || at.HasSubCommands() ||
			slices.ContainsFunc(atHome, func(c string) bool { return c == name || strings.HasPrefix(name, c+" ") }) {
			return line
		}
		return strings.Join(append([]string{"agent", name, "-region", region}, words[n:]...), " ")
	})
}
