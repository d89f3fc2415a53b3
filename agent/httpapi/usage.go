package httpapi

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// UsageParams select and group daily sums.
type UsageParams struct {
	Namespace string `query:"namespace" maxLength:"64" doc:"only this namespace; default: all that the caller may read"`
	By        string `query:"by" maxLength:"64" doc:"any of day, namespace and submitter, separated by commas; default: namespace"`
	Since     string `query:"since" maxLength:"32" doc:"the first day, in UTC: 2026-12-31, or 30d (default) for 30 days that end today"`
	Until     string `query:"until" maxLength:"32" doc:"the last day, in the format of since; default: today"`
}

func (a *API) usage(ctx context.Context, in *struct {
	UsageParams
	ReadParams
}) (*Body[[]sheaf.UsageSum], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, func(s *state.Snapshot) (uint64, <-chan struct{}) {
		return s.Index(), s.WatchUsage()
	})
	if err != nil {
		return nil, err
	}
	sums, err := in.sum(slices.Collect(snap.DailyUsage()), a.Server.AccessMs()/state.DayMs, func(namespace string) bool {
		return aclFrom(ctx).Allows(ReadJobs, namespace)
	})
	return &Body[[]sheaf.UsageSum]{headers, sums}, err
}

// sum adds up the selected daily sums of the readable namespaces. They must be ordered by day.
func (p UsageParams) sum(daily []*state.DailyUsage, today int64, readable func(namespace string) bool) ([]sheaf.UsageSum, error) {
	first, last, err := p.days(today)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(daily, func(u *state.DailyUsage) bool { return u.Day != state.EarlierDays }); i > 0 &&
		first < int64(daily[i].Day) {
		return nil, sheaf.Invalid.Errorf("usage before %s is no longer kept", formatDay(daily[i].Day)).WithField("since").
			WithLimitf("%d days", state.UsageDays).WithHint("begin on that day or later")
	}
	by := map[string]bool{}
	for key := range strings.SplitSeq(cmp.Or(p.By, "namespace"), ",") {
		if key != "day" && key != "namespace" && key != "submitter" {
			return nil, sheaf.Invalid.Errorf("cannot group usage by %q", key).WithField("by").
				WithHint("use day, namespace or submitter, or several separated by commas")
		}
		by[key] = true
	}
	sums, index := []sheaf.UsageSum{}, map[sheaf.UsageSum]int{}
	for _, u := range daily {
		selected := p.Namespace == "" || p.Namespace == state.AllNamespaces || p.Namespace == u.Namespace
		if int64(u.Day) < first || int64(u.Day) > last || !selected || !readable(u.Namespace) {
			continue
		}
		key := sheaf.UsageSum{Home: u.Home}
		if by["day"] {
			key.Day = formatDay(u.Day)
		}
		if by["namespace"] {
			key.Namespace = u.Namespace
		}
		if by["submitter"] {
			key.Submitter = u.Submitter
		}
		if _, ok := index[key]; !ok {
			index[key], sums = len(sums), append(sums, key)
		}
		sums[index[key]].Add(u.Totals)
	}
	slices.SortFunc(sums, func(a, b sheaf.UsageSum) int {
		return cmp.Or(cmp.Compare(a.Home, b.Home), cmp.Compare(a.Day, b.Day), cmp.Compare(a.Namespace, b.Namespace),
			cmp.Compare(a.Submitter, b.Submitter))
	})
	return sums, nil
}

// days returns the first and the last selected day.
func (p UsageParams) days(today int64) (first, last int64, err error) {
	since := cmp.Or(p.Since, "30d")
	first, err = parseDay("since", since, today)
	if err != nil || p.Until == "" {
		return first, math.MaxInt64, err // cluster time may be ahead of today
	}
	last, err = parseDay("until", p.Until, today)
	if err == nil && last < first {
		err = sheaf.Invalid.Errorf("until %q is before since %q", p.Until, since).WithField("until").WithHint("set an earlier since")
	}
	return first, last, err
}

func parseDay(field, value string, today int64) (int64, error) {
	if date, err := time.Parse(time.DateOnly, value); err == nil {
		return date.UnixMilli() / state.DayMs, nil
	}
	number, hasUnit := strings.CutSuffix(value, "d")
	if n, err := strconv.ParseUint(number, 10, 32); err == nil && hasUnit && n > 0 {
		return today - int64(n) + 1, nil
	}
	return 0, sheaf.Invalid.Errorf("invalid %s %q", field, value).WithField(field).
		WithHint("usage is summed by day: write a number of days such as 30d, or a date such as 2026-12-31")
}

func formatDay(day uint32) string {
	return time.UnixMilli(int64(day) * state.DayMs).UTC().Format(time.DateOnly)
}

// runningTotals returns the usage of running attempts until now, or nil if there are none. Their CPU time is not known yet.
func runningTotals(attempts []server.RunningAttempt, resources sheaf.Resources, now time.Time) *sheaf.UsageTotals {
	if len(attempts) == 0 {
		return nil
	}
	totals := sheaf.UsageTotals{Attempts: int64(len(attempts))}
	for _, x := range attempts {
		if !x.Since.IsZero() {
			totals.DurationMs += max(now.Sub(x.Since).Milliseconds(), 0)
		}
	}
	return new(totals.WithReserved(resources))
}
