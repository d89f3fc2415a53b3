package fsm

// The faults that the simulation plants, to prove that it finds them. Only builds with the tag planted have their code.
const (
	faultNoFence     = "nofence"     // any successful attempt commits, whether it is valid or not
	faultDoubleCount = "doublecount" // a failure that is reported twice counts twice
	faultNoEpoch     = "noepoch"     // attempts after a restore repeat the numbers of attempts that the log has forgotten
	faultLostRelease = "lostrelease" // executions that a client has confirmed to have dropped stay assigned to it
	faultNoPush      = "nopush"      // a transient client commits its result before a holder has it
	faultStaleQuota  = "stalequota"  // the placements of one plan do not count against each other's quota
	faultStaleCopy   = "stalecopy"   // an output that is made again counts the copy of the earlier one

	faultAnyInput       = "anyinput"       // a downstream partition reuses an output whatever that has read
	faultLateSearch     = "latesearch"     // groups are searched after all changes of an entry, so two lost members hide each other
	faultKeepOutdated   = "keepoutdated"   // an attempt continues although its input was replaced
	faultKeepCandidates = "keepcandidates" // a downstream run keeps outputs that it has not reused
)
