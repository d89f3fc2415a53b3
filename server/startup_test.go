package server_test

import (
	"testing"
)

// BenchmarkStart measures the time until a server accepts work, on disk. It alternates between bootstrapping a cluster and
// restarting with its directory.
func BenchmarkStart(b *testing.B) {
	b.Run("founding", func(b *testing.B) {
		for b.Loop() {
			startHost(b, tempDir(b), "").stop()
		}
	})
	b.Run("again", func(b *testing.B) {
		dir := tempDir(b)
		startHost(b, dir, "").stop()
		for b.Loop() {
			startHost(b, dir, "").stop()
		}
	})
}
