package command

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/sheaf"
)

func showUsage(e *env) *cobra.Command {
	var q api.UsageQuery
	var asCSV bool
	c := newCommand("usage", "Show what runs have used and reserved",
		"Sums up the attempts of all runs, also deleted ones, in the namespaces that your token can read, or in -namespace.\n\n"+
			"  agent usage -by namespace -since 30d\n"+
			"  agent usage -by day,submitter -since 2026-11-01 -until 2026-11-30 -csv\n\n"+
			"Hours are reserved resources times wall time. Lost attempts have no result, and are only counted.\n"+
			"Work that this region has done for another one has rows of its own, with that region as HOME.",
		func(c *cobra.Command, _ []string) error {
			if asCSV && e.ui.Structured() {
				return exit.Usagef("-csv cannot be combined with -json, -t or -q")
			}
			namespace := e.conn.Config().Namespace
			if namespace != "" && namespace != connection.All {
				e.ui.Hintf("only namespace %q, from -namespace or SHEAF_NAMESPACE; -namespace '*' shows all that you can read", namespace)
			}
			l := usageList(e, q, asCSV)
			if e.conn.Config().Region == connection.All {
				return l.printAllRegions(c.Context())
			}
			return l.printRegion(c.Context())
		})
	f := c.Flags()
	f.StringSliceVar(&q.By, "by", nil, "group by these `KEYS`: day, namespace (default) or submitter, separated by commas")
	f.StringVar(&q.Since, "since", "30d", "the first `DAY`, in UTC: a date such as 2026-12-31, or a number of days that end today")
	f.StringVar(&q.Until, "until", "", "the last `DAY`, like -since; default: today")
	f.BoolVar(&asCSV, "csv", false, "print CSV, with numbers that are not rounded")
	return c
}

// usageList returns the list of the sums that a query selects.
func usageList(e *env, q api.UsageQuery, asCSV bool) list[sheaf.UsageSum] {
	if len(q.By) == 0 {
		q.By = []string{"namespace"}
	}
	keys := func(u sheaf.UsageSum) (cells []string) {
		for _, key := range q.By {
			cells = append(cells, map[string]string{"day": u.Day, "namespace": u.Namespace, "submitter": u.Submitter}[key])
		}
		return cells
	}
	l := list[sheaf.UsageSum]{
		ui: e.ui, conn: e.conn, namespaced: true,
		fetch: func(client *api.Client, ctx context.Context, _ api.Read) ([]sheaf.UsageSum, api.Meta, error) {
			sums, err := client.Usage(ctx, q)
			if e.conn.Config().Region == connection.All { // the rows of the homes include that work
				sums = slices.DeleteFunc(sums, func(u sheaf.UsageSum) bool { return u.Home != "" })
			}
			return sums, api.Meta{}, err
		},
		id:   func(u sheaf.UsageSum) string { return phrase.Escape(strings.Join(keys(u), " ")) },
		home: func(u sheaf.UsageSum) string { return u.Home },
	}
	if asCSV {
		l.header = slices.Concat(q.By, []string{"runs", "attempts", "lost_attempts", "stopped_attempts", "cpu_hours", "core_hours",
			"gib_hours", "device_hours", "peak_memory_bytes", "stored_bytes"})
		l.row = func(u sheaf.UsageSum) []string { return append(keys(u), usageNumbers(u.UsageTotals)...) }
		l.table = func(rows [][]string) error { return printCSV(e.ui, rows) }
		return l
	}
	for _, key := range q.By {
		l.header = append(l.header, strings.ToUpper(key))
	}
	l.header = append(l.header,
		"RUNS", "ATTEMPTS", "LOST", "STOPPED", "CPU TIME", "CORE-HOURS", "GIB-HOURS", "DEVICE-HOURS", "PEAK MEMORY", "STORED")
	l.row = func(u sheaf.UsageSum) []string {
		return append(keys(u), phrase.Comma(u.Runs), phrase.Comma(u.Attempts), phrase.Comma(u.Lost), phrase.Comma(u.Stopped),
			output.Duration(time.Duration(u.CPUMs)*time.Millisecond), output.Hours(u.CoreHours()), output.Hours(u.GiBHours()),
			output.Hours(u.DeviceHours()), formatPeakMemory(u.PeakMem), phrase.Bytes(u.StoredBytes))
	}
	l.emptyHint = "nothing was used on these days"
	return l
}

func usageNumbers(u sheaf.UsageTotals) (cells []string) {
	cpuHours := float64(u.CPUMs) / float64(time.Hour.Milliseconds())
	numbers := []float64{
		float64(u.Runs), float64(u.Attempts), float64(u.Lost), float64(u.Stopped),
		cpuHours, u.CoreHours(), u.GiBHours(), u.DeviceHours(),
		float64(u.PeakMem), float64(u.StoredBytes),
	}
	for _, n := range numbers {
		cells = append(cells, strconv.FormatFloat(n, 'f', -1, 64))
	}
	return cells
}

// printCSV prints a table as CSV that is safe to open in a spreadsheet.
func printCSV(ui *output.UI, rows [][]string) error {
	for i, name := range rows[0] {
		rows[0][i] = strings.ToLower(name) // REGION and HOME
	}
	w := resulttable.NewWriter(ui.Stdout)
	for _, row := range rows {
		if err := w.Write(row); err != nil {
			return err
		}
	}
	return w.Flush()
}
