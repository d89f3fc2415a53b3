// Package containers runs one table of scripts, testdata/image, on everything that can start the containers of a local command. Those in
// testdata/engine run on Docker and Podman. The scripts are in testscript, and their commands run as an ordinary user who has nothing but
// the launcher. Only containerd has root.
//
// SHEAF_TEST_LAUNCHERS lists the launchers. `make test-system` has containerd, runc, crun and docker; `make current-test` adds podman and
// apptainer.
package containers
