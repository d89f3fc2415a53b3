package agent

import (
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// gRPC clears a whole pooled buffer for each message, and has no size between 32 KiB and 1 MiB. Pieces of files are in that range, so
// each would cost up to sixteen times its length. Only an init function may replace the pool.
func init() {
	if pool, err := mem.NewBinaryTieredBufferPool(8, 12, 14, 15, 16, 17, 18, 19, 20); err == nil { // powers of two
		experimental.SetDefaultBufferPool(pool)
	}
}
