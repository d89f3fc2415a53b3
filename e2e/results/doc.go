// Package results tests what becomes of outputs: merging, reducing, downloading and publishing them.
package results
