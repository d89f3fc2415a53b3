// Package examples embeds the examples that are also templates of `agent job init`.
package examples

import "embed"

// Jobspecs has those files, at their paths in this directory.
//
//go:embed partitions/partitions.hcl cities/cross.hcl thumbnails/cid.hcl wasm/wasm.hcl
var Jobspecs embed.FS
