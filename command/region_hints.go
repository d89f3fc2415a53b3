package command

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	// commandLine matches possible command lines in a message, up to their flags and arguments.
	commandLine = lazy.Regexp(`\bagent( [a-z][a-z-]*)+`)
	// regionArgument matches the flags and arguments of a command line if they include -region.
	regionArgument = lazy.Regexp("^[^\n`]* --?region[ =]")
)

// regionlessCommands are the commands and groups that use no agent, or always the connected one.
var regionlessCommands = []string{
	"completion", "dev", "fmt", "gossip", "help", "manual", "start", "tls", "job convert", "job init", "node adopt",
	"cluster init", "cluster join", "config",
	"operator raft recover", "operator raft reset",
	"operator snapshot inspect", "secret keygen", "server leave",
}

// addRegionFlag adds -region to the command lines in a message, unless region is empty or the environment selects it. So suggested commands
// work when pasted, including those in the hints of agents.
func addRegionFlag(root *cobra.Command, region, message string) string {
	if region == "" || region == connection.All || region == api.FromEnvironment().Region {
		return message
	}
	// From the end, so that the positions of the other matches stay valid.
	end := len(message)
	for _, match := range slices.Backward(commandLine.FindAllStringIndex(message, -1)) {
		from, to := match[0], match[1]
		if !regionArgument.MatchString(message[to:end]) {
			message = message[:from] + insertRegionFlag(root, region, message[from:to]) + message[to:]
		}
		end = from
	}
	return message
}

// insertRegionFlag adds -region after the name of the command in a match of commandLine, if that command takes it.
func insertRegionFlag(root *cobra.Command, region, line string) string {
	words, command := strings.Fields(line)[1:], root
	n := 0
	for ; n < len(words); n++ { // arguments follow the command's name, or the sentence continues
		sub := slices.IndexFunc(command.Commands(), func(c *cobra.Command) bool { return c.Name() == words[n] })
		if sub < 0 {
			break
		}
		command = command.Commands()[sub]
	}
	name := strings.Join(words[:n], " ")
	isRegionless := slices.ContainsFunc(regionlessCommands, func(c string) bool { return c == name || strings.HasPrefix(name, c+" ") })
	if n == 0 || command.HasSubCommands() || isRegionless {
		return line
	}
	return strings.Join(append([]string{"agent", name, "-region", region}, words[n:]...), " ")
}
