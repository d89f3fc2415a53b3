// Package remedy has the phrases of messages that name the flags and habits of the command line. A program that drives `agent run -feed`
// has other ways to do the same, so it can get a code in the place of each.
package remedy

import (
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// The Python package of 0.5.0 and before matches these phrases, so their words must not change.
const (
	InstallPackages = "add -python or -conda FILE"
	WriteToOut      = "write results to {out} or to a new file for each item, and logs to stderr"
	PrintOrWrite    = "print to stdout, or write one file"
	OwnFile         = "give each task its own file, as -o DIR and {out} do"
	NoResume        = "run without -resume"
	NoTrace         = "add -no-trace"
	Rerun           = "add -rerun"
	RerunIsSet      = "-rerun is set"
)

// codes are part of the protocol of -feed.
var codes = strings.NewReplacer(InstallPackages, "<<install-packages>>", WriteToOut, "<<write-to-out>>", PrintOrWrite, "<<print-or-write>>",
	OwnFile, "<<own-file>>", NoResume, "<<no-resume>>", NoTrace, "<<no-trace>>", Rerun, "<<rerun>>", RerunIsSet, "<<rerun-is-set>>",
	sheaf.MsgStillOpen, "<<still-open>>")

// Encode replaces the phrases in a message by their codes.
func Encode(message string) string { return codes.Replace(message) }
