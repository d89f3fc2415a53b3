package level

import "github.com/sheaf-run/agent/sheaf"

// DeviceRule returns the rule that matches devices, by the levels of the cluster's log and of the client.
func DeviceRule(log uint32, client int) sheaf.DeviceRule {
	if log < Recovery || client < Recovery {
		return sheaf.FirstDeviceRule
	}
	return sheaf.CurrentDeviceRule
}

// DateRule returns the rule that orders slices and results, by the level of the cluster's log.
func DateRule(log uint32) sheaf.DateRule {
	if log < Months {
		return sheaf.FirstDateRule
	}
	return sheaf.CurrentDateRule
}
