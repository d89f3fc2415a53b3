package cron

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func parseTime(t *testing.T, zone, text string) time.Time {
	t.Helper()
	loc, err := time.LoadLocation(zone)
	if err != nil {
		t.Fatal(err)
	}
	x, err := time.ParseInLocation("2006-01-02 15:04", text, loc)
	if err != nil {
		t.Fatal(err)
	}
	return x
}

// TestNext has the starts after a time. Offsets tell the two passes of a repeated hour apart.
func TestNext(t *testing.T) {
	for _, tt := range []struct{ cron, zone, after, want string }{
		{"0 4 * * *", "UTC", "2026-12-22 04:00", "23 04:00 +00, 24 04:00 +00"},
		{"@daily", "Europe/Berlin", "2026-12-22 09:00", "23 00:00 +01"},
		{"*/20 9 * * *", "UTC", "2026-12-22 09:10", "22 09:20 +00, 22 09:40 +00, 23 09:00 +00"},
		{"0 12 13 * fri", "UTC", "2026-12-01 00:00", "04 12:00 +00, 11 12:00 +00, 13 12:00 +00"}, // the 13th, and every Friday
		// only a Sunday among those days: 31 January
		{"0 0 */10 * 7", "UTC", "2026-12-01 12:00", "31 00:00 +00"},
		{"5 0 * * fri-sun", "UTC", "2026-12-22 00:00", "25 00:05 +00, 26 00:05 +00, 27 00:05 +00, 01 00:05 +00"},
		{"0 0 29 2 *", "UTC", "2097-01-01 00:00", "29 00:00 +00"}, // in 2104: 2100 is no leap year

		// The hour from 2 to 3 is missing on 29 March, and repeated on 25 October.
		{"30 2 * * *", "Europe/Berlin", "2026-03-28 03:00", "29 03:00 +02, 30 02:30 +02"},
		{"0,30 2 * * *", "Europe/Berlin", "2026-03-28 03:00", "29 03:00 +02, 30 02:00 +02"},
		{"30 2 * * *", "Europe/Berlin", "2026-10-24 03:00", "25 02:30 +02, 26 02:30 +01"},
		{"0 * * * *", "Europe/Berlin", "2026-03-29 01:00", "29 03:00 +02, 29 04:00 +02"},
		{"0 * * * *", "Europe/Berlin", "2026-10-25 01:00", "25 02:00 +02, 25 02:00 +01, 25 03:00 +01"},
		{"30 */2 * * *", "Europe/Berlin", "2026-10-25 01:00", "25 02:30 +02, 25 02:30 +01, 25 04:30 +01"},
		{"15 2 * * *", "Australia/Lord_Howe", "2026-10-03 12:00", "04 02:30 +11, 05 02:15 +11"}, // half an hour
		{"0 0 * * *", "America/Havana", "2026-03-07 12:00", "08 01:00 -04, 09 00:00 -04"},       // midnight is missing
		{"0 12 * * *", "Pacific/Apia", "2011-12-29 13:00", "31 00:00 +14, 31 12:00 +14"},        // a whole day is missing
	} {
		s, err := Parse(tt.cron, tt.zone)
		if err != nil {
			t.Errorf("%s: %v", tt.cron, err)
			continue
		}
		var got []string
		x := parseTime(t, tt.zone, tt.after)
		for range strings.Count(tt.want, ",") + 1 {
			x = s.Next(x)
			got = append(got, x.Format("02 15:04 -07"))
		}
		if joined := strings.Join(got, ", "); joined != tt.want {
			t.Errorf("%s in %s after %s: got %s, want %s", tt.cron, tt.zone, tt.after, joined, tt.want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for _, tt := range []struct{ cron, zone, want string }{
		{"0 4 * *", "", "has 4 fields"},
		{"0 0 4 * * *", "", "has 6 fields"},
		{"60 * * * *", "", `minute of cron "60 * * * *": "60" is not a value from 0 to 59`},
		{"* * 0 * *", "", "day of cron"},
		{"* * * foo *", "", "month of cron"},
		{"5-1 * * * *", "", "ends before it begins"},
		{"*/0 * * * *", "", `step "0"`},
		{", * * * *", "", `"" is not a value`},
		{"0 0 31 4,6 *", "", "does not exist"},
		{"@every 5m", "", "no schedule"},
		{"@daily", "Berlin", `no time zone "Berlin"`},
		{"@daily", "Local", `no time zone "Local"`},
		{strings.Repeat("1,", 1000) + "1 * * * *", "", "bytes long"},
	} {
		_, err := Parse(tt.cron, tt.zone)
		if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.30q in %q: got %v, want %s", tt.cron, tt.zone, err, tt.want)
		}
	}
}

// zones change their clocks by an hour, by half an hour, at midnight, in the south, or never; one has skipped a day.
var zones = []string{
	"UTC", "Europe/Berlin", "Europe/Dublin", "America/New_York", "America/St_Johns", "America/Havana", "America/Santiago", "Asia/Kolkata",
	"Asia/Kathmandu", "Asia/Beirut", "Africa/Casablanca", "Africa/Cairo", "Australia/Lord_Howe", "Pacific/Apia", "Pacific/Chatham",
	"Antarctica/Troll",
}

// TestClockChanges compares the starts around each change of the clocks in a year with the clock of every minute.
func TestClockChanges(t *testing.T) {
	for _, zone := range zones {
		for change := parseTime(t, zone, "2026-01-01 00:00"); change.Year() < 2027; {
			from, to := change.AddDate(0, 0, -2), change.AddDate(0, 0, 2)
			for _, cron := range []string{"7 * * * *", "*/30 */3 * * *", "45 1,2 * * *", "0 0 * * *", "30 2 * * 0"} {
				s, err := Parse(cron, zone)
				if err != nil {
					t.Fatal(err)
				}
				var got []time.Time
				for x := s.Next(from); x.Before(to); x = s.Next(x) {
					got = append(got, x)
				}
				if want := minuteByMinute(s, from, to); !slices.EqualFunc(got, want, time.Time.Equal) {
					t.Errorf("%s in %s: got %v, want %v", cron, zone, got, want)
				}
			}
			if _, change = change.ZoneBounds(); change.IsZero() {
				break
			}
		}
	}
}

// minuteByMinute returns the starts in (from, to) by looking at the clock every minute.
func minuteByMinute(s *Schedule, from, to time.Time) (starts []time.Time) {
	wallClock := func(t time.Time) time.Time { return t.Add(s.offset(t)).UTC() }
	matches := func(clock time.Time) bool {
		return s.matchesDate(clock) && hasBit(s.hours, clock.Hour()) && hasBit(s.minutes, clock.Minute())
	}
	latest := wallClock(from) // the latest time that the clock has shown
	for x := from.Add(time.Minute); x.Before(to); x = x.Add(time.Minute) {
		clock, due := wallClock(x), false
		if s.followsElapsedTime {
			due = matches(clock)
		}
		for ; latest.Before(clock); latest = latest.Add(time.Minute) {
			due = due || !s.followsElapsedTime && matches(latest.Add(time.Minute))
		}
		if due {
			starts = append(starts, x)
		}
	}
	return starts
}

func FuzzParse(f *testing.F) {
	for _, cron := range []string{"*/5 1-3,7 * jan fri-sun", "@daily", "0 0 29 2 1", "? ? ? ? ?", "1/2 3/4 5/6 7/8 1/9"} {
		f.Add(cron)
	}
	now := time.Date(2026, 12, 22, 9, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, cron string) {
		s, err := Parse(cron, "Europe/Berlin")
		if err != nil {
			return
		}
		if next := s.Next(now); !next.After(now) {
			t.Errorf("%q: got a start at %v, want one after %v", cron, next, now)
		}
	})
}

func BenchmarkNext(b *testing.B) {
	for _, cron := range []string{"* * * * *", "0 4 * * *", "0 0 1 1 *"} {
		s, err := Parse(cron, "Europe/Berlin")
		if err != nil {
			b.Fatal(err)
		}
		b.Run(cron, func(b *testing.B) {
			for x := time.Now(); b.Loop(); {
				x = s.Next(x)
			}
		})
	}
}
