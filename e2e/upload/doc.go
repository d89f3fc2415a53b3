// Package upload tests uploads on a cluster with TLS and ACLs whose clients cannot read the user's files. With -long it sends
// 10 GiB and 200,000 files.
package upload
