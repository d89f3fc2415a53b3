package events

import (
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestNewNamespaceHasNoOldEvents: the users of a new namespace saw the runs of a deleted one of that name, and who had submitted them.
func TestNewNamespaceHasNoOldEvents(t *testing.T) {
	l := New()
	l.add(1, []sheaf.Event{
		{Index: 1, Topic: sheaf.TopicSecret, Namespace: "course"},
		{Index: 1, Topic: sheaf.TopicSecret, Namespace: "lab"},
	})
	l.add(2, []sheaf.Event{{Index: 2, Topic: sheaf.TopicNamespace, Type: "NamespaceCreated", Namespace: "course"}})
	got, _, _ := l.Since(0, sheaf.Topics, 9)
	if len(got) != 2 || got[0].Namespace != "lab" || got[1].Index != 2 {
		t.Errorf("got %+v, want the event of lab and the creation", got)
	}
}
