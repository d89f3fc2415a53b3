package command

import (
	"cmp"

	"github.com/spf13/cobra"
)

const (
	exitCodesTitle = "\n\nExit codes: "
	commonCodes    = "0 done · 1 an error · 2 invalid usage or input"
	outcomeCodes   = commonCodes + " · 3 the run failed · 4 it was cancelled"
	taskCodes      = "0 done · 1 Sheaf failed · 2 invalid usage or input · 3 tasks failed · 4 stopped, or stdout was closed ·\n" +
		"5 the target cannot run the tasks · 124 a command without items timed out · 130 interrupted"
)

// exitCodes has the commands with more than commonCodes.
var exitCodes = map[string]string{
	"agent run":            taskCodes,
	"agent job attach":     taskCodes,
	"agent job run":        outcomeCodes + " ·\n5 -local cannot place it · 124 timed out · 130 interrupted",
	"agent job wait":       outcomeCodes + " ·\n124 timed out · 130 interrupted",
	"agent standing start": outcomeCodes + " ·\n124 timed out · 130 interrupted",
	"agent job status":     commonCodes + "; with -watch, 3 the run failed · 4 it was cancelled",
	"agent job plan":       commonCodes + " · 5 the job cannot be placed",
	"agent login":          commonCodes + " · 124 the code was not confirmed in time",
}

// addExitCodes ends the help of each command below a group with its exit codes.
func addExitCodes(group *cobra.Command) {
	for _, c := range group.Commands() {
		if c.HasSubCommands() {
			addExitCodes(c)
		} else {
			c.Long += exitCodesTitle + cmp.Or(exitCodes[c.CommandPath()], commonCodes)
		}
	}
}
