// Package regions tests a federation on a real network. Three regions, each with a CA, a gossip key and tokens
// of its own, run in network namespaces with 80 ms between them. They are cut off, slowed down, frozen and killed while users use any
// region from anywhere.
//
// The short form is part of `make test-all`. The long form (`make region-test`, the flag -long) takes about half an hour.
package regions
