package phrase

import (
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// This file has the phrases of messages that name the flags and habits of the command line. A program that drives `agent run -feed`
// has other ways to do the same, so it can get a code in the place of each.

// The remedies that several packages suggest.
const (
	RemedyInstallPackages = "add -python or -conda FILE"
	RemedyWriteToOut      = "write results to {out} or to a new file for each item, and logs to stderr"
	RemedyPrintOrWrite    = "print to stdout, or write one file"
	RemedyOwnFile         = "give each task its own file, as -o DIR and {out} do"
	RemedyNoResume        = "run without -resume"
	RemedyNoTrace         = "add -no-trace"
	RemedyRerun           = "add -rerun"
	RemedyAccept          = "add -accept"
	RemedyRerunIsSet      = "-rerun is set"
	RemedyByTime          = "add -by-time"
	RemedyRedoNamesIt     = "-redo names it"
)

// remedyCodes are part of the protocol of -feed.
var remedyCodes = strings.NewReplacer(
	RemedyInstallPackages, "<<install-packages>>",
	RemedyWriteToOut, "<<write-to-out>>",
	RemedyPrintOrWrite, "<<print-or-write>>",
	RemedyOwnFile, "<<own-file>>",
	RemedyNoResume, "<<no-resume>>",
	RemedyNoTrace, "<<no-trace>>",
	RemedyRerun, "<<rerun>>",
	RemedyAccept, "<<accept>>",
	RemedyRerunIsSet, "<<rerun-is-set>>",
	RemedyByTime, "<<by-time>>",
	RemedyRedoNamesIt, "<<redo-names-it>>",
	sheaf.MsgStillOpen, "<<still-open>>",
)

// EncodeRemedies replaces the phrases in a message by their codes.
func EncodeRemedies(message string) string { return remedyCodes.Replace(message) }
