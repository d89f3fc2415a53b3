// Package cluster tests whole clusters from outside: servers and clients are processes in their own network namespaces,
// connected by a bridge, and are killed, frozen and disconnected while they work. The tests then compare the result of
// a ledger job with the expected one. A scenario fails if an intended fault did not happen, or if too little work was
// done.
//
// The short form is part of `make test-system` and checks no times. The long form (`make cluster-test`, the flag -long)
// compares its measurements with e2e/GUARANTEES.md.
package cluster
