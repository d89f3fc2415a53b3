// Package power tests that a power failure loses nothing acknowledged. An agent, server and client in one, works on a
// file system in an image file. The shutdown ioctl of ext4 and xfs cuts that file system off from its disk in
// mid-stream, and everything that was not written yet is lost. Then all processes are killed, the file system is
// mounted again, and the agent starts on what is left. Every run, output and result that the agent had reported to the
// test must still be there, byte for byte. So must the outputs of each item that `agent run -done` has listed.
//
// The short form is part of `make test-all`. The long form is `make power-test`, the flag -long.
package power
