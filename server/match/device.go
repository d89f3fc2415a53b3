package match

import (
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// CheckDevices returns which of the requested devices a node does not have, whether or not they are in use.
func CheckDevices(n *sheaf.Node, need []sheaf.Device, logLevel uint32) (Code, string) {
	if len(need) == 0 {
		return "", ""
	}
	all, rule := n.Devices(), level.DeviceRule(logLevel, level.ForNode(n.Attributes))
	for _, d := range need {
		if rule.Times(d, all) > 0 {
			continue
		}
		var same []string
		for _, x := range all {
			if x.Kind == d.Kind() {
				same = append(same, x.String())
			}
		}
		mixed := d
		mixed.Mixed = true
		reason := fmt.Sprintf("one execution needs %s, the node has ", d)
		if len(same) == 0 {
			reason += "none"
		} else {
			reason += strings.Join(same, " and ")
		}
		if rule.Times(mixed, all) > 0 {
			reason += ", of different models: mixed = true allows them"
		}
		if problem := n.Attributes[sheaf.UnhealthyDevicesAttribute]; strings.Contains(problem, d.Kind()+"=") {
			reason += "; " + problem
		}
		return Devices, reason
	}
	return "", ""
}
