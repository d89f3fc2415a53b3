package notify

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/sheaf-run/agent/sheaf"
)

// maxChatMessage is how many bytes of a notification's message a chat shows. With the names, the text stays below the
// lowest limit of the services: Discord's 2,000 characters.
const maxChatMessage = 1200

// maxChatParams is the same for the run's parameters.
const maxChatParams = 200

// chatText describes a notification for people, in the markup that Slack, Discord, Mattermost and Teams share.
func chatText(m sheaf.Notification) string {
	event := m.Event
	switch {
	case event == sheaf.NotifyLate:
		event = "is late"
	case event == sheaf.NotifyFailed && m.Run == "":
		event = "cannot start"
	}
	s := fmt.Sprintf("Job %s %s", codeSpan(m.Job), event)
	if m.Namespace != sheaf.DefaultNamespace {
		s += " in namespace " + codeSpan(m.Namespace)
	}
	if m.Params != nil {
		s += " for " + codeSpan(sheaf.Shorten(m.Params.String(), maxChatParams))
	}
	if m.Run != "" {
		s += ", run " + codeSpan(string(m.Run))
	}
	if p := m.Counts; p != nil && p.Failed > 0 && m.Event != sheaf.NotifyFailed {
		s += fmt.Sprintf(" (%d of %d partitions failed)", p.Failed, p.Total)
	}
	if oneLine(m.Message) != "" {
		s += ": " + codeSpan(m.Message)
	}
	return s
}

// markupEscaper replaces characters that are interpreted even in a code span. No escape works in all services: Slack decodes entities
// there, and the others show them. So these characters become look-alikes, or are followed by a zero-width space.
var markupEscaper = strings.NewReplacer("`", "'", "<", "‹", ">", "›", "@", "@\u200b", "&", "&\u200b")

// codeSpan returns s as inline code, in which no service finds markup or mentions.
func codeSpan(s string) string {
	s = sheaf.Shorten(markupEscaper.Replace(oneLine(s)), maxChatMessage)
	if strings.HasSuffix(s, `\`) { // some services would take the closing backtick as escaped
		s += "\u200b"
	}
	return "`" + s + "`"
}

// oneLine replaces each run of spaces and characters that cannot be printed with one space.
func oneLine(s string) string {
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(s, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
}
