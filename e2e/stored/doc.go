// Package stored tests that this version opens the data directory of every release: the raft log, a snapshot, and the client's outputs.
// They are archives in testdata, so the test needs neither Git nor a build of a release. For a new release, add its archive:
//
//	go test ./e2e/stored -record VERSION=BINARY
//
// The local state of `agent run` cannot be such an archive, because its stamps have inodes. e2e/upgrade tests that.
package stored
