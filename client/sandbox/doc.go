// Package sandbox prepares the surroundings of one execution: the directories on this host that are mounted
// for it, its environment, and its config with the run-time references filled in.
//
// A [Task] is compiled once for a run and is then cheap for each execution; its methods may be called
// concurrently. [Root] owns the directories of executions below one directory of the client. When a client
// starts, it removes the directories of earlier processes, except those of executions that are still running. Output
// directories belong to the store, not to this package.
package sandbox
