// Package swarm lets the nodes that read one large file copy its blocks from each other, so that all have it in about the time of one
// copy. The holder of the file's first part runs the [Coordinator], which tells each reader which blocks to fetch from whom. [Peer] is
// the reader's side. All state is in memory, and a reader that meets any error reads the file from its holders instead.
package swarm
