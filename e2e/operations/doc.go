// Package operations tests the documentation as a reader would use it: it runs each command and example as written.
// docs/operations.md, own-ca.md and regions.md are tested on machines with the names and addresses in them, every other page
// on a machine of its own. A machine is a set of namespaces with its own /etc, /var/lib, /run and so on. The agents,
// containerd, the containers and their communication are real. Stand-ins replace systemctl, ssh and scp (testdata), the
// programs and files named in examples (testdata/pages), and the outside world: a registry, web servers, an IPFS gateway,
// buckets. The manual of the last release is read from the Git history, and tested in the same way.
package operations
