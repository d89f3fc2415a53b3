package sheaf

// These parts of messages are protocol, because released programs send or match them and have no code for their meaning. They
// must never change.
const (
	// HintTryAgain is the whole hint of an Unavailable error after which the commands of 0.1.0 and 0.2.0 repeat a submission.
	HintTryAgain = "try again"
	// MsgUnknownRoute, followed by the method and the path, is the message of the NotFound error for a route that an agent does
	// not have. API clients recognize agents of 0.1.0 by it.
	MsgUnknownRoute = "there is nothing at "
	// MsgUnknownKey, followed by the key in quotes, is the message for a key that the JSON of a job cannot have. API clients
	// recognize servers of an earlier version by it.
	MsgUnknownKey = "unknown key "
	// MsgChangedSinceSplit and MsgChangedSinceListing mark the failure of a partition whose input has changed. The replicated
	// state keeps only the message, see [ErrorGroup.InputChanged].
	MsgChangedSinceSplit   = "changed since the split"
	MsgChangedSinceListing = "changed since it was listed"
	// MsgStillOpen ends the failure of a worker that has not closed an output file. The Python package of 0.5.0 matches it.
	MsgStillOpen = " at the worker's reply: close it first"
)
