package execution

// Usage is a node's capacity for executions, and the part that they have reserved.
type Usage struct {
	Total, Reserved Need
	Running         int // executions that hold a reservation
	Waiting         int // executions that have not begun
}

// Usage returns the present use of the node.
func (c *Core) Usage() Usage {
	u := Usage{Total: c.account.total, Reserved: c.account.used, Running: c.account.reservations, Waiting: c.Waiting()}
	for _, w := range c.workers {
		if !w.busy {
			u.Running--
		}
	}
	return u
}
