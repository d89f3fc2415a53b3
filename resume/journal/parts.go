package journal

import "github.com/sheaf-run/agent/resume/stamp"

// Role says what a part of a command is. Journals store these numbers; those of 0.3.0 have others too, which are not compared.
type Role int64

// The roles.
const (
	RoleData     Role = 1 // a file that the command names
	RoleProgram  Role = 2 // a program or script that it names
	RoleWith     Role = 3 // a file or directory
	RoleVariable Role = 4 // its key is its name after a $, or after InheritedPrefix
	RoleListed   Role = 5 // a file in a directory or glob that it names; it counts only for results without a trace
	RoleFunction Role = 6 // an exported function of bash; its key is its name before ()
	RoleSetting  Role = 7 // anything else; its key begins with a NUL
	RoleProduct  Role = 9 // no part of the command; its key has an item and a path
)

// IsFile reports whether the key of a part is a path.
func (r Role) IsFile() bool {
	return r == RoleData || r == RoleProgram || r == RoleWith || r == RoleListed
}

// Keys that are no paths.
const (
	ColumnsKey      = "\x00columns"
	UntraceableKey  = "\x00untraceable" // the tracer has killed a task
	InheritedPrefix = "\x00$"
)

// Part is a part of the command, as it was when a run began.
type Part struct {
	Key       string // for a file, its clean path
	Role      Role
	Generated bool // it first appeared during a run
	Written   bool // it changed during the run. Stamp is its state at the end, or zero if the run was killed
	AsInput   bool // Stamp is one of ReadInput. Otherwise it is a program's, or one of 0.4.0 or before
	Stamp     stamp.Stamp
}
