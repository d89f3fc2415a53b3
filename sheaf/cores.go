package sheaf

// MHzPerCore converts cpu to cores, for quotas and usage. It is fixed, so that a task counts the same on every node.
const MHzPerCore = 1000

// Millicores returns the thousandths of a core that an execution reserves.
func (r Resources) Millicores() int64 {
	if r.Cores > 0 {
		return int64(r.Cores) * 1000
	}
	return int64(r.CPU) * 1000 / MHzPerCore
}
