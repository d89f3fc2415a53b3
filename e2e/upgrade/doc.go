// Package upgrade tests that a cluster of each earlier release becomes one of this version server by server while it
// works, and then joins a federation. The test builds the releases from the history of this repository.
//
// The short form upgrades in one order and is part of `make test`. The long form (`make upgrade-test`, the flag -long) upgrades in every
// order that operators use.
package upgrade
