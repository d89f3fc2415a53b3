package level

import "strconv"

// Attribute is the node attribute that holds the highest level that a client supports.
const Attribute = "sheaf.level"

// ForNode returns the level of a client from its attributes. The nodes that 0.1.0 has logged have no such attribute.
func ForNode(attributes map[string]string) int {
	n, err := strconv.Atoi(attributes[Attribute])
	if err != nil {
		return First
	}
	return n
}
