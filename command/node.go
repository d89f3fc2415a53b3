package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

func nodeList(e *env) *cobra.Command {
	return list[sheaf.Node]{
		fetch:  (*api.Client).Nodes,
		header: []string{"ID", "NAME", "STATUS", "CPU", "MEMORY", "DRIVERS"},
		row: func(n sheaf.Node) []string {
			return []string{fmt.Sprintf("%.8s", n.ID), n.Name, output.NodeStatus(n), fmt.Sprintf("%d MHz", n.Resources.CPU),
				formatMiB(n.Resources.Memory), healthyDrivers(n)}
		},
		id: func(n sheaf.Node) string { return string(n.ID) },
		note: func(n sheaf.Node) string {
			if n.Avoided == "" {
				return ""
			}
			return "node " + n.Name + " is avoided: " + n.Avoided
		},
	}.command(e, "list", "List nodes", "Lists the clients of the cluster.")
}

func formatMiB(s sheaf.Size) string { return fmt.Sprintf("%d MiB", int64(s)>>20) }

func healthyDrivers(n sheaf.Node) string {
	var names []string
	for _, d := range n.Drivers {
		if d.Healthy {
			names = append(names, d.Name)
		}
	}
	return strings.Join(names, ", ")
}

func nodeStatus(e *env) *cobra.Command {
	return apiCommand(e, "status NODE", "Show a node",
		"Shows a client. NODE is an ID, a unique prefix of one, or a name.",
		func(ctx context.Context, client *api.Client, node string) error {
			n, _, err := client.Node(ctx, node, api.Read{})
			if err != nil {
				return err
			}
			if ok, err := e.ui.Encode(n, string(n.ID)); ok {
				return err
			}
			rows := nodeRows(n)
			if n.Drain != nil {
				p, _, err := client.DrainProgress(ctx, string(n.ID), api.Read{})
				if err != nil {
					return err
				}
				rows = append(rows, []string{"drain", describeDrain(p)}, []string{"drain began", n.Drain.Began.Format(time.RFC3339)})
				if n.Drain.Deadline != nil {
					rows = append(rows, []string{"drain deadline", n.Drain.Deadline.Format(time.RFC3339)})
				}
			}
			return e.ui.Table(append(rows, fingerprintRows(n)...))
		})
}

// nodeRows returns the identity, the resources and the state of a node.
func nodeRows(n sheaf.Node) [][]string {
	rows := [][]string{
		{"id", string(n.ID)},
		{"name", n.Name},
		{"status", string(n.Status)},
		{"eligible", fmt.Sprint(n.Eligible)},
		{"datacenter", n.Datacenter},
		{"class", n.Class},
		{"address", n.Address},
		{"session", fmt.Sprint(n.Session)},
		{"cpu", fmt.Sprintf("%d MHz", n.Resources.CPU)},
		{"memory", formatMiB(n.Resources.Memory)},
		{"disk", formatMiB(n.Resources.Disk)},
		{"pids", fmt.Sprint(n.Resources.Pids)},
	}
	if t := n.Transient; t != nil {
		rows = append(rows, [][]string{{"pool", t.Pool}, {"namespaces", strings.Join(t.Namespaces, ", ")}, {"join token", t.Token}}...)
		if t.Until != nil {
			rows = append(rows, []string{"until", t.Until.Format(time.RFC3339)})
		}
	}
	rows = appendField(rows, "refusing", n.Refuses)
	if n.Avoided != "" {
		rows = append(rows, []string{"avoided", "others are preferred: " + n.Avoided})
	}
	return rows
}

// fingerprintRows returns the devices, drivers, sources and attributes of a node.
func fingerprintRows(n sheaf.Node) (rows [][]string) {
	for _, d := range n.Devices() {
		rows = append(rows, []string{"device", d.String()})
	}
	if reason := n.Attributes[sheaf.UnhealthyDevicesAttribute]; reason != "" {
		rows = append(rows, []string{"device", "not healthy: " + reason})
	}
	for _, d := range n.Drivers {
		state := "healthy"
		missing := d.Attributes["driver."+d.Name+".missing"]
		if !d.Healthy {
			state = "not healthy: " + d.Reason
		} else if missing != "" {
			state += ", missing protections: " + missing
		}
		rows = append(rows, []string{"driver " + d.Name, state})
	}
	for _, s := range n.Sources {
		rows = append(rows, []string{"reads", s.Scheme + "://" + s.Root})
	}
	for _, k := range slices.Sorted(maps.Keys(n.Attributes)) {
		if k != sheaf.DevicesAttribute && k != sheaf.UnhealthyDevicesAttribute { // those are shown as devices
			rows = append(rows, []string{"attr." + k, n.Attributes[k]})
		}
	}
	return rows
}
