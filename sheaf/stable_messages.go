package sheaf

// Code matches these parts of messages, because errors have no code for their meaning. The previous release and stored runs have them
// too.
const (
	// HintTryAgain is the whole hint of an Unavailable error after which a request may simply be repeated.
	HintTryAgain = "try again"
	// MsgUnknownRoute, followed by the method and the path, is the message of the NotFound error for a route that an agent does
	// not have.
	MsgUnknownRoute = "there is nothing at "
	// MsgUnknownKey, followed by the key in quotes, is the message for a key that the JSON of a job cannot have. API clients
	// recognize servers of an earlier version by it.
	MsgUnknownKey = "unknown key "
	// MsgChangedSinceSplit and MsgChangedSinceListing mark the failure of a partition whose input has changed. The replicated
	// state keeps only the message, see [ErrorGroup.InputChanged].
	MsgChangedSinceSplit   = "changed since the split"
	MsgChangedSinceListing = "changed since it was listed"
	// MsgStillOpen ends the failure of a worker that has not closed an output file. A feed reports it with a code.
	MsgStillOpen = " at the worker's reply: close it first"
)

// MsgBackground begins the reason of a run with a task that waits for a background process.
const MsgBackground = "after the end of its command, "

// MsgNoDisk is part of the reason of a run whose executions need more disk than a node has.
const MsgNoDisk = " of disk, the node has "
