// Package network tests how data move between the machines of a cluster: the bytes on each link, and faults while nodes share and
// publish files. It needs root.
//
// `make network-test` runs many histories of faults. This repeats one:
//
//	go test ./e2e/network -long -run 'TestFaults/seed=17$'
package network
