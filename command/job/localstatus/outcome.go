package localstatus

import (
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/resume/localrun"
	"github.com/sheaf-run/agent/sheaf"
)

// Outcome returns the silent error with which a command has ended, or nil. A command that has fallen silent has failed.
func Outcome(s localrun.Info) error {
	switch s.Status {
	case localrun.Silent:
		return &exit.Error{Code: exit.Failure}
	case sheaf.RunCancelled:
		return &exit.Error{Code: exit.Cancelled}
	case sheaf.RunFailed:
		return &exit.Error{Code: s.ExitCode}
	}
	return nil
}

// Failure returns what the status of a command says about the error with which it ends. It returns nil for nil.
func Failure(err error) *localrun.Failure {
	if err == nil {
		return nil
	}
	return &localrun.Failure{ExitCode: exit.Code(err), IsCancelled: exit.IsCancelled(err), Message: err.Error()}
}
