package resulttable

// maxKeys limits the columns that tasks add. Tasks that each print other keys would make the table quadratic.
const maxKeys = 1000

// Keys are the columns that tasks add: the keys of last lines that are JSON objects.
type Keys struct {
	Names []string // in the order of their first use
	// KeepsLines leaves a line in its cell, although the keys have all of its content.
	KeepsLines bool
	index      map[string]int
}

// Add adds the keys of a last line.
func (k *Keys) Add(line string) {
	if k.index == nil {
		k.index = map[string]int{}
	}
	fields, _ := Fields(line)
	for _, f := range fields {
		if _, ok := k.index[f.Name]; !ok && len(k.Names) < maxKeys {
			k.index[f.Name], k.Names = len(k.Names), append(k.Names, f.Name)
		}
	}
}

// Cells returns the value of each key, and then the line itself unless the values have all of its content.
func (k *Keys) Cells(line string) []string {
	if len(k.Names) == 0 {
		return []string{line}
	}
	cells := make([]string, len(k.Names)+1)
	fields, complete := Fields(line)
	for _, f := range fields {
		if column, ok := k.index[f.Name]; ok {
			cells[column] = f.Value
		} else {
			complete = false
		}
	}
	if !complete || k.KeepsLines {
		cells[len(k.Names)] = line
	}
	return cells
}
