package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func TestSumUsage(t *testing.T) {
	const today = 59 // 1970-03-01
	row := func(day uint32, namespace, submitter string, runs int64) *state.DailyUsage {
		return &state.DailyUsage{Day: day, Namespace: namespace, Submitter: submitter, Totals: sheaf.UsageTotals{Runs: runs}}
	}
	daily := []*state.DailyUsage{row(state.EarlierDays, "a", "other", 64), row(29, "a", "ada", 1), row(30, "b", "ada", 2),
		row(today, "a", "bob", 4), row(today, "b", "ada", 8), row(today, "hidden", "ada", 16)}
	for p, want := range map[UsageParams]string{
		{}:                                  "a=4 b=10",
		{Since: "31d", Namespace: "*"}:      "a=5 b=10",
		{By: "submitter"}:                   "ada=10 bob=4",
		{By: "submitter,day", Since: "1d"}:  "1970-03-01ada=8 1970-03-01bob=4",
		{By: "day", Namespace: "b"}:         "1970-01-31=2 1970-03-01=8",
		{Since: "1970-01-30", Until: "30d"}: "a=1 b=2",
		{Since: "32d"}:                      "usage before 1970-01-30 is no longer kept (limit 400 days)",
		{Since: "12h"}:                      `invalid since "12h"`,
		{Since: "0d"}:                       `invalid since "0d"`,
		{Until: "31d"}:                      `until "31d" is before since "30d"`,
		{By: "job"}:                         `cannot group usage by "job"`,
	} {
		sums, err := p.sum(daily, today, func(namespace string) bool { return namespace != "hidden" })
		var got []string
		for _, u := range sums {
			got = append(got, fmt.Sprint(u.Day, u.Namespace, u.Submitter, "=", u.Runs))
		}
		if err != nil {
			got = append(got, err.Error())
		}
		if got := strings.Join(got, " "); got != want {
			t.Errorf("%+v: got %q, want %q", p, got, want)
		}
	}
}
