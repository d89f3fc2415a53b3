package command

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

func quotaCommands(e *env) *cobra.Command {
	return newGroup("quota", "Limit and guarantee the resources of namespaces", quotaApply(e), quotaList(e), quotaStatus(e), quotaDelete(e))
}

func quotaApply(e *env) *cobra.Command {
	var limit, guarantee []string
	c := apiCommand(e, "apply NAMESPACE", "Set the quota of a namespace",
		"Replaces the whole quota of a namespace in one region, and prints it. Running work continues above a new limit.\n\n"+
			"  agent quota apply ml -limit cores=64,memory=256GiB,nvidia.com/gpu=8,stored=2TiB -guarantee cores=16,nvidia.com/gpu=2",
		func(ctx context.Context, client *api.Client, namespace string) (err error) {
			var q sheaf.Quota
			if len(limit)+len(guarantee) == 0 {
				return exit.Usagef("set -limit or -guarantee\n`agent quota delete %s` removes a quota", namespace)
			}
			if q.Limit, err = parseQuotaAmounts("limit", limit); err != nil {
				return err
			}
			if q.Guarantee, err = parseQuotaAmounts("guarantee", guarantee); err != nil {
				return err
			}
			if err := q.Validate(); err != nil {
				return err
			}
			status, err := client.PutQuota(ctx, namespace, q)
			if err != nil {
				return err
			}
			return printQuota(e.ui, status)
		})
	c.Flags().StringArrayVar(&limit, "limit", nil,
		"`RESOURCE=AMOUNT,...` that the namespace may use: cores, memory, stored or a kind of device; may be repeated")
	c.Flags().StringArrayVar(&guarantee, "guarantee", nil,
		"`RESOURCE=AMOUNT,...` for which work of others is preempted: cores or a kind of device; may be repeated")
	return c
}

// parseQuotaAmounts parses the values of a flag.
func parseQuotaAmounts(flag string, values []string) (sheaf.QuotaAmounts, error) {
	a := sheaf.QuotaAmounts{Devices: map[string]int{}}
	seen := map[string]bool{}
	if len(values) == 0 {
		return a, nil
	}
	for item := range strings.SplitSeq(strings.Join(values, ","), ",") {
		resource, amount, _ := strings.Cut(strings.TrimSpace(item), "=")
		resource = sheaf.Device{Name: resource}.Kind()
		var err error
		want := "a size with its unit, such as 64GiB"
		switch {
		case seen[resource]:
			return a, exit.Usagef("-%s names %q twice", flag, resource)
		case resource == "cores":
			want = "a number, such as 8 or 0.5"
			a.Cores = new(float64)
			*a.Cores, err = strconv.ParseFloat(amount, 64)
		case resource == "memory":
			a.Memory = new(sheaf.Size)
			*a.Memory, err = sheaf.ParseSize(amount)
		case resource == "stored":
			a.Stored = new(sheaf.Size)
			*a.Stored, err = sheaf.ParseSize(amount)
		case strings.Contains(resource, "/"):
			want = "a whole number"
			a.Devices[resource], err = strconv.Atoi(amount)
		default:
			return a, exit.Usagef("-%s %q: unknown resource\nuse cores, memory, stored or a kind of device, as in nvidia.com/gpu=2",
				flag, item)
		}
		if err != nil {
			return a, exit.Usagef("-%s %q: the amount must be %s", flag, item, want)
		}
		seen[resource] = true
	}
	return a, nil
}

// formatQuotaAmounts returns the amounts for display, by resource.
func formatQuotaAmounts(a sheaf.QuotaAmounts) map[string]string {
	cells := map[string]string{}
	if a.Cores != nil {
		cells["cores"] = strconv.FormatFloat(*a.Cores, 'f', -1, 64)
	}
	if a.Memory != nil {
		cells["memory"] = phrase.Bytes(int64(*a.Memory))
	}
	if a.Stored != nil {
		cells["stored"] = phrase.Bytes(int64(*a.Stored))
	}
	for kind, n := range a.Devices {
		cells[kind] = strconv.Itoa(n)
	}
	return cells
}

// quotaRow has the formatted amounts of one resource. A guarantee or a limit that is not set is "".
type quotaRow struct{ resource, used, guarantee, limit string }

// quotaRows returns the rows of cores, memory and stored bytes, followed by one for each kind of device.
func quotaRows(q sheaf.QuotaStatus) (rows []quotaRow) {
	used, guarantee, limit := formatQuotaAmounts(q.Used), formatQuotaAmounts(q.Guarantee), formatQuotaAmounts(q.Limit)
	var kinds []string
	for _, a := range []sheaf.QuotaAmounts{q.Used, q.Guarantee, q.Limit} {
		kinds = slices.AppendSeq(kinds, maps.Keys(a.Devices))
	}
	slices.Sort(kinds)
	for _, resource := range append([]string{"cores", "memory", "stored"}, slices.Compact(kinds)...) {
		rows = append(rows, quotaRow{resource, cmp.Or(used[resource], "0"), guarantee[resource], limit[resource]})
	}
	return rows
}

func printQuota(ui *output.UI, q sheaf.QuotaStatus) error {
	ui.WarnEscaped(q.Warnings...)
	if ok, err := ui.Encode(q, q.Namespace); ok {
		return err
	}
	rows := [][]string{{"RESOURCE", "ASSIGNED", "GUARANTEE", "LIMIT"}}
	for _, row := range quotaRows(q) {
		rows = append(rows, []string{row.resource, row.used, cmp.Or(row.guarantee, "-"), cmp.Or(row.limit, "-")})
	}
	return ui.Table(rows)
}

func quotaList(e *env) *cobra.Command {
	return list[sheaf.QuotaStatus]{
		fetch:  (*api.Client).Quotas,
		header: []string{"NAMESPACE", "CORES", "MEMORY", "STORED", "DEVICES", "GUARANTEE"},
		row: func(q sheaf.QuotaStatus) []string {
			var uses, guarantees []string
			for _, row := range quotaRows(q) {
				use := row.used
				if row.limit != "" {
					use += " of " + row.limit
				}
				if isDevice := strings.Contains(row.resource, "/"); isDevice {
					use += " " + row.resource
				}
				uses = append(uses, use)
				if row.guarantee != "" {
					guarantees = append(guarantees, row.resource+"="+row.guarantee)
				}
			}
			return []string{q.Namespace, uses[0], uses[1], uses[2], cmp.Or(strings.Join(uses[3:], ", "), "-"),
				cmp.Or(strings.Join(guarantees, ","), "-")}
		},
		id: func(q sheaf.QuotaStatus) string { return q.Namespace },
	}.command(e, "list", "List the use and the quotas of namespaces",
		"Lists what each namespace uses now, with its limits and guarantees. It has the namespaces whose jobs your token can read.")
}

func quotaStatus(e *env) *cobra.Command {
	return apiCommand(e, "status [NAMESPACE]", "Show the use and the quota of a namespace",
		"Shows the use, guarantee and limit of each resource, by default for the selected namespace. It warns about guarantees that "+
			"the nodes cannot satisfy.",
		func(ctx context.Context, client *api.Client, namespace string) error {
			status, err := client.Quota(ctx, cmp.Or(namespace, e.conn.Config().Namespace, sheaf.DefaultNamespace))
			if err != nil {
				return err
			}
			return printQuota(e.ui, status)
		})
}

func quotaDelete(e *env) *cobra.Command {
	return apiCommand(e, "delete NAMESPACE", "Remove the quota of a namespace",
		"Removes the limits and guarantees of a namespace in one region.",
		func(ctx context.Context, client *api.Client, namespace string) error {
			return client.DeleteQuota(ctx, namespace)
		})
}
