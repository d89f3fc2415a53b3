package flagjob

import (
	"errors"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/jobspec"
)

// flagDiagnostics is FormatDiagnostics for errors that flags caused. It names the flag instead of the argument of a jobspec.
// typed reports whether the user has set a flag.
func flagDiagnostics(err error, typed func(flag string) bool) error {
	ds, _ := errors.AsType[jobspec.Diagnostics](err)
	for i := range ds {
		if flag := output.SettingFlag(ds[i].Problem.Field); flag != "" && typed(flag[1:]) {
			problem := *ds[i].Problem
			problem.Field, problem.Msg = "", flag+": "+problem.Msg
			ds[i].Problem = &problem
		}
	}
	return FormatDiagnostics(err)
}
