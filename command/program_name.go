package command

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// firstName is the name of the program in its messages and its manual.
	firstName = "agent"
	// secondName exists because other programs are called agent too.
	secondName = "sheaf"
)

// typedName returns the name by which the program was started.
func typedName(path string) string {
	if strings.TrimSuffix(strings.ToLower(filepath.Base(path)), ".exe") == secondName {
		return secondName
	}
	return firstName
}

// programWord matches "agent" where a command line may begin, and the word after it.
var programWord = lazy.Regexp("(?:^|[\\s`(])(agent) ([-[a-z]+)")

// determiners are the words after which "agent" is the noun.
var determiners = []string{"an", "the", "this", "that", "its", "each", "every", "no", "another"}

// renameProgram puts a name into the command lines of a message. What follows " -- " is the user's own command.
func renameProgram(root *cobra.Command, name, message string) string {
	if name == firstName {
		return message
	}
	var renamed strings.Builder
	for line := range strings.Lines(message) {
		end := strings.Index(line+" -- ", " -- ")
		for _, match := range slices.Backward(programWord.FindAllStringSubmatchIndex(line[:end], -1)) {
			before, next := strings.Fields(strings.ToLower(line[:match[2]])), line[match[4]:match[5]]
			isNoun := len(before) > 0 && slices.Contains(determiners, before[len(before)-1])
			if !isNoun && (subcommand(root, next) != root || next[0] == '[' || next[0] == '-') {
				line = line[:match[2]] + name + line[match[3]:]
			}
		}
		renamed.WriteString(line)
	}
	return renamed.String()
}
