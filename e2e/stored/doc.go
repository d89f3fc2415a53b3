// Package stored tests that this version opens the data directory of every release, and restores its snapshot. A directory has the raft
// log, a snapshot, and the client's outputs. The directories are archives in testdata, so the tests need neither Git nor a build of a
// release. For a new release, add its archive:
//
//	go test ./e2e/stored -record VERSION=BINARY
//
// testdata/chains has directories and saved snapshots with standing jobs, from a release that max_level held at some level. Add those for
// a level that changes how standing jobs are stored:
//
//	go test ./e2e/stored -record-chain VERSION=BINARY -chain-level LEVEL
//
// testdata/clusters has the directories of a server and two clients, and a saved snapshot, with second copies, uploads, stages and
// standing jobs. Add those for a release that changes how any of these are stored:
//
//	go test ./e2e/stored -run StoredClusters -record-cluster VERSION=BINARY
//
// The local state of `agent run` cannot be such an archive, because its stamps have inodes. e2e/upgrade tests that.
package stored
