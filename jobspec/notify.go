package jobspec

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// maxNotify is the maximum number of notify blocks: the log entry that ends a run queues a notification for each.
const maxNotify = 8

// notify reads a notify block.
func (b *block) notify() sheaf.Notify {
	var n sheaf.Notify
	b.stringArg("url_secret", &n.URLSecret)
	b.stringArg("key_secret", &n.KeySecret)
	b.stringListArg("on", &n.On)
	b.reportUnknown()
	return n
}

// notify checks who is notified about which events. The servers check whether the job may use the secrets, and whether they
// may post to the URL.
func (c *checker) notify(list []sheaf.Notify) {
	if len(list) > maxNotify {
		c.fail("notify", fmt.Sprintf("there are %d notify blocks", len(list)), fmt.Sprint(maxNotify),
			"have one receiver pass the events on")
	}
	known := map[string]bool{}
	for i, n := range list {
		path := fmt.Sprintf("notify[%d]", i)
		if n.URLSecret == "" {
			c.fail(path+".url_secret", "url_secret names no secret", "",
				`store the receiver's URL with "agent secret put NAME", and write url_secret = "NAME"`)
		} else {
			c.name(path+".url_secret", "secret", n.URLSecret)
		}
		if known[n.URLSecret] {
			c.fail(path+".url_secret", fmt.Sprintf("there are two notify blocks for secret %s", quoted(n.URLSecret)), "", "join them")
		}
		known[n.URLSecret] = true
		if n.KeySecret != "" {
			c.name(path+".key_secret", "secret", n.KeySecret)
		}
		if len(n.On) == 0 {
			c.fail(path+".on", "on names no event", "1 or more", `write on = ["failed", "recovered"]`)
		}
		for k, event := range n.On {
			c.oneOf(fmt.Sprintf("%s.on[%d]", path, k), "the event", event, sheaf.NotifySucceeded, sheaf.NotifyFailed, sheaf.NotifyRecovered,
				sheaf.NotifyLate)
		}
	}
}

func (w *writer) notify(n sheaf.Notify) {
	w.open("notify", "")
	w.stringArg("url_secret", n.URLSecret, "")
	w.stringArg("key_secret", n.KeySecret, "")
	w.stringListArg("on", n.On)
	w.close()
}
