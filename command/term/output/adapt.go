package output

import (
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// valueMark stands for a value while its message is adapted.
const valueMark = "\x00"

// quotedValue matches how the user's values enter messages: quoted by %q, or as a word for a shell. An apostrophe begins none.
var quotedValue = lazy.Regexp(`\x00|"(?:[^"\\\n]|\\.)*"|\B'[^']*'(?:\\''[^']*')*`)

// Adapt applies a function to the words of a message that are Sheaf's own. The quoted values enter it afterwards, unchanged.
func Adapt(message string, adapt func(string) string) string {
	values := quotedValue.FindAllString(message, -1)
	var adapted strings.Builder
	for i, words := range strings.Split(adapt(quotedValue().ReplaceAllLiteralString(message, valueMark)), valueMark) {
		if adapted.WriteString(words); i < len(values) {
			adapted.WriteString(values[i])
		}
	}
	return adapted.String()
}
