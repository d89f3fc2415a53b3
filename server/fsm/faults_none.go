//go:build !planted

package fsm

// PlantedFault is the name of the fault that this build has.
const PlantedFault = ""
