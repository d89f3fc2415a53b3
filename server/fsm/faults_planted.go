//go:build planted

package fsm

import "os"

// PlantedFault is the name of the fault that this build has.
var PlantedFault = os.Getenv("SHEAF_PLANTED_FAULT")
