// Package upgrade tests the promises of an upgrade with real agents. It builds the releases from the history of this repository.
//
// What any release has stored opens in this version. For a cluster, the tests stop all agents, replace the binary and start them again.
// They check runs, outputs, secrets, tokens, members, standing jobs and saved snapshots. For a user's machine, they continue from the local
// state of 0.3.0 and later: the journals of `agent run`, the lists of -done, the records of -portable, the mirrors of -via, the outputs of
// pipelines, and the results that Python has kept.
//
// Only the last release also works together with this version. Its cluster is upgraded one agent at a time while it works. The level
// rises with the last server or client, and until then each agent can go back. The release's clients, regions and commands work with those
// of this version, and it continues from the local state that this version has written.
//
// A peer below [github.com/sheaf-run/agent/internal/level.Floor] is rejected with a message that names the level, and no work is lost.
//
// SHEAF_TEST_RELEASES selects the releases: "last", as in `make test-system`, or versions such as "0.5.0,0.7.0" in addition to the last.
// Without it, as in `make test-all`, the tests use every release.
//
// The short form upgrades in one order, and runs at most one scenario of local state for each kind of item and target. The long form
// (`make upgrade-test`, the flag -long) runs all orders and scenarios. After a change to a format of local state, run
// `go test ./e2e/upgrade -long -run 'Resumable|Pipelines'`.
package upgrade
