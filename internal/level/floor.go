package level

import "github.com/sheaf-run/agent/sheaf"

// CheckFloor returns a Conflict if the level of a peer, such as "server s1", is below the [Floor]. Agents of all releases retry after
// that class. The message has the remedy, because they log no hints.
func CheckFloor[N int | uint32](peer string, level N) error {
	if level >= Floor {
		return nil
	}
	return sheaf.Conflict.Errorf("%s is at level %d, and this version needs level %d: upgrade it, and remove any max_level",
		peer, level, Floor)
}
