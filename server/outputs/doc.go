// Package outputs reads what runs have produced, and where it came from. The replicated log holds only digests, so records and logs
// are read from the nodes that store them. Manifests are scanned as streams, so that memory does not depend on their length.
package outputs
