package federation

// InPool reports whether the server at an address is a live member of the gossip pool.
func (f *Federation) InPool(address string) bool { return f.pool.addresses()[address] }

// DetectionTime bounds the time until an unresponsive server counts as lost.
const DetectionTime = probeInterval + helloTimeout
