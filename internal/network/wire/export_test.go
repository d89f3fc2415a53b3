package wire

import "time"

// SetFirstByteTimeout sets how long connections of a port may stay silent. Call it before Run.
func (p *Port) SetFirstByteTimeout(limit time.Duration) { p.firstByteTimeout = limit }
