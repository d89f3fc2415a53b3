// Package exit defines the exit codes of the command line, and how a command ends on Ctrl-C.
package exit

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// Exit codes.
const (
	OK          = 0
	Failure     = 1   // the agent or the API failed
	Usage       = 2   // invalid usage or input
	RunFailed   = 3   // the run failed
	Cancelled   = 4   // the run was cancelled
	Unplaced    = 5   // the job cannot be placed
	TimedOut    = 124 // the timeout expired
	Interrupted = 130 // Ctrl-C before the command had an outcome
)

// Error is an error with an exit code. Without Msg and Err it is silent: the command has already reported it.
type Error struct {
	Code int
	Msg  string
	Err  error
	// OfTask means that Code is that of a task which has failed, and so has none of the meanings above.
	OfTask bool
}

func (e *Error) Error() string {
	if e.Err != nil {
		return e.Err.Error()
	}
	return e.Msg
}

func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an error with an exit code and a formatted message.
func Errorf(code int, format string, args ...any) error {
	return &Error{Code: code, Msg: fmt.Sprintf(format, args...)}
}

// Usagef returns an error about invalid usage or input.
func Usagef(format string, args ...any) error { return Errorf(Usage, format, args...) }

// Code returns the exit code for an error. No other function maps errors to exit codes.
func Code(err error) int {
	e, ok := errors.AsType[*Error](err)
	switch {
	case err == nil:
		return OK
	case ok:
		return e.Code
	case errors.Is(err, context.Canceled):
		return Interrupted
	case errors.Is(err, context.DeadlineExceeded):
		return TimedOut
	}
	switch sheaf.ClassOf(err) {
	case sheaf.Invalid, sheaf.NotFound, sheaf.Conflict, sheaf.TooLarge, sheaf.Unsupported:
		return Usage
	case sheaf.TimedOut:
		return TimedOut
	}
	return Failure
}

// IsCancelled reports whether a command that ends with an error was stopped, and has not failed.
func IsCancelled(err error) bool {
	if e, ok := errors.AsType[*Error](err); ok && e.OfTask {
		return false
	}
	return Code(err) == Interrupted || Code(err) == Cancelled
}

// WithOutcome returns the error of a command that has waited for runs. It has the code of their silent outcome, unless that is nil.
func WithOutcome(err, outcome error) error {
	if err == nil || outcome == nil {
		return cmp.Or(err, outcome)
	}
	return &Error{Code: Code(outcome), Err: err}
}

// ForRun returns the silent error of a command that waited for a run, or nil if the run succeeded.
func ForRun(run sheaf.RunStub) error {
	switch run.Status {
	case sheaf.RunFailed:
		return &Error{Code: RunFailed}
	case sheaf.RunCancelled:
		return &Error{Code: Cancelled}
	}
	return nil
}
