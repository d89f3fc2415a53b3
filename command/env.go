package command

import (
	"cmp"
	"sync/atomic"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via"
)

// env holds what all commands need: the streams, the global flags and the connection.
type env struct {
	version string
	ui      *output.UI
	conn    *connection.Settings
	via     *via.Flag

	hostsAgent    atomic.Bool // an agent runs in this process, or on the host of -via
	namespaceUsed bool        // -namespace had an effect, even without a cluster
}

func newEnv(version string, ui *output.UI) *env {
	ui.Program = cmp.Or(ui.Program, firstName)
	e := &env{version: version, ui: ui, conn: &connection.Settings{Notef: ui.Notef}}
	e.via = via.NewFlag(ui, func() { e.hostsAgent.Store(true) })
	return e
}
