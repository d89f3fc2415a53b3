// Package output creates the output manifest of an attempt: the list of its files with size, digest and mode, in a
// fixed order and encoding. Equal outputs therefore have equal manifests, and one digest covers all content.
//
// Its subpackages store, merge and deliver outputs: store has the client's durable records, logs and output files;
// merge combines the manifests of all partitions; result writes the directory that users get.
package output
