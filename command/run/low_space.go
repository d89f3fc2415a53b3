package run

import (
	"fmt"
	"os"

	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// lowSpace is what one task of a job reserves by default. With less, the disk is the likely reason why a job does not fit.
const lowSpace = 256 << 20

// explainLowSpace names the directory of the agent in this process, if a job did not fit and its disk is nearly full. The error itself
// speaks of a node, and the user does not know that this is one.
func explainLowSpace(req *request.Request, err error) error {
	if exit.Code(err) != exit.Unplaced && sheaf.ClassOf(err) != sheaf.TooLarge {
		return err
	}
	dir, variable := os.Getenv("TMPDIR"), "TMPDIR" // without it, the agent has chosen the largest of several
	switch roots := statedir.Roots(); {
	case req.On.Standing:
		return err
	case req.On.Local && len(roots) > 0:
		dir, variable = roots[0], "XDG_STATE_HOME"
	}
	free, known := userfile.FreeSpace(dir)
	if !known || free >= lowSpace {
		return err
	}
	return &exit.Error{Code: exit.Code(err), Msg: fmt.Sprintf("%s\nonly %s are free in %q: set %s to a directory on a larger disk",
		phrase.WithHint(err), sheaf.Size(free).Rounded(), dir, variable)}
}
