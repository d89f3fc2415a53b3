package jobspec

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// maxNotify is the maximum number of notify blocks: the log entry that ends a run queues a notice for each.
const maxNotify = 8

// notify reads a notify block.
func (b *block) notify() sheaf.Notify {
	var n sheaf.Notify
	b.text("url_secret", &n.URLSecret)
	b.text("key_secret", &n.KeySecret)
	b.texts("on", &n.On)
	b.end()
	return n
}

// notify checks who is notified about which events. The servers check whether the job may use the secrets, and whether they
// may post to the URL.
func (c *checker) notify(list []sheaf.Notify) {
	if len(list) > maxNotify {
		c.bad("notify", fmt.Sprintf("there are %d notify blocks", len(list)), fmt.Sprint(maxNotify), "have one receiver pass the events on")
	}
	known := map[string]bool{}
	for i, n := range list {
		at := fmt.Sprintf("notify[%d]", i)
		if n.URLSecret == "" {
			c.bad(at+".url_secret", "url_secret names no secret", "",
				`store the receiver's URL with "agent secret put NAME", and write url_secret = "NAME"`)
		} else {
			c.name(at+".url_secret", "secret", n.URLSecret)
		}
		if known[n.URLSecret] {
			c.bad(at+".url_secret", fmt.Sprintf("there are two notify blocks for secret %s", quoted(n.URLSecret)), "", "join them")
		}
		known[n.URLSecret] = true
		if n.KeySecret != "" {
			c.name(at+".key_secret", "secret", n.KeySecret)
		}
		if len(n.On) == 0 {
			c.bad(at+".on", "on names no event", "1 or more", `write on = ["failed", "recovered"]`)
		}
		for k, event := range n.On {
			c.oneOf(fmt.Sprintf("%s.on[%d]", at, k), "the event", event, sheaf.NotifySucceeded, sheaf.NotifyFailed, sheaf.NotifyRecovered,
				sheaf.NotifyLate)
		}
	}
}

func (w *writer) notify(n sheaf.Notify) {
	w.open("notify", "")
	w.text("url_secret", n.URLSecret, "")
	w.text("key_secret", n.KeySecret, "")
	w.texts("on", n.On)
	w.close()
}
