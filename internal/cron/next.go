package cron

import "time"

// horizonDays is how many days Next searches. 29 February is missing for up to eight years, and with a weekday for up to 40.
const horizonDays = 41 * 366

// Zone returns the time zone of the schedule.
func (s *Schedule) Zone() *time.Location { return s.zone }

// Next returns the first start after t, or the zero time if there is none within 40 years.
func (s *Schedule) Next(t time.Time) time.Time {
	if s.followsElapsedTime {
		return s.nextByElapsedTime(t)
	}
	// A day early: after a change of the clocks, a start of the date before can still come.
	local := t.In(s.zone)
	date := time.Date(local.Year(), local.Month(), local.Day()-1, 0, 0, 0, 0, time.UTC)
	for range horizonDays {
		if s.matchesDate(date) {
			if next := s.nextOnDate(date, t); !next.IsZero() {
				return next.In(s.zone)
			}
		}
		date = date.AddDate(0, 0, 1)
	}
	return time.Time{}
}

// nextByElapsedTime returns the first minute after t at which the clock shows a selected time.
func (s *Schedule) nextByElapsedTime(t time.Time) time.Time {
	end := t.AddDate(0, 0, horizonDays)
	for candidate := t.Truncate(time.Minute).Add(time.Minute); candidate.Before(end); {
		local := candidate.In(s.zone)
		h, m := local.Hour(), local.Minute()
		var skip int // minutes until the next candidate, unless the clocks change before
		switch {
		case !s.matchesDate(time.Date(local.Year(), local.Month(), local.Day(), 0, 0, 0, 0, time.UTC)):
			skip = 24*60 - 60*h - m
		case !hasBit(s.hours, h):
			skip = 60 - m
		case !hasBit(s.minutes, m):
			skip = 1
		default:
			return local.Add(-time.Duration(local.Second()) * time.Second)
		}
		candidate = candidate.Add(time.Duration(skip) * time.Minute)
		if _, change := local.ZoneBounds(); !change.IsZero() && candidate.After(change) {
			candidate = change
		}
	}
	return time.Time{}
}

// matchesDate reports whether the schedule has starts on a date.
func (s *Schedule) matchesDate(date time.Time) bool {
	if !hasBit(s.months, int(date.Month())) {
		return false
	}
	day, weekday := hasBit(s.days, date.Day()), hasBit(s.weekdays, int(date.Weekday()))
	day = day || s.lastDay && date.AddDate(0, 0, 1).Day() == 1
	if s.dayOrWeekday {
		return day || weekday
	}
	return day && weekday
}

// nextOnDate returns the first start of a date that is after t, or the zero time.
func (s *Schedule) nextOnDate(date, t time.Time) time.Time {
	for h := range 24 {
		hour := date.Add(time.Duration(h) * time.Hour)
		if !hasBit(s.hours, h) || hour.Add(time.Hour+offsetWindow).Before(t) {
			continue
		}
		for m := range 60 {
			if !hasBit(s.minutes, m) {
				continue
			}
			if candidate := s.resolveWallClock(hour.Add(time.Duration(m) * time.Minute)); candidate.After(t) {
				return candidate
			}
		}
	}
	return time.Time{}
}

// offsetWindow is longer than any offset from UTC, and shorter than the time between two changes of the clocks.
const offsetWindow = 15 * time.Hour

// resolveWallClock returns the first time at which clocks of the zone show clock, whose own zone is UTC. If the clocks were set
// forward over it, start returns the time of that change. A later clock never results in an earlier start.
func (s *Schedule) resolveWallClock(clock time.Time) time.Time {
	before, after := s.offset(clock.Add(-offsetWindow)), s.offset(clock.Add(offsetWindow))
	if candidate := clock.Add(-before); s.offset(candidate) == before {
		return candidate
	}
	if candidate := clock.Add(-after); s.offset(candidate) == after {
		return candidate
	}
	change, _ := clock.Add(-before).In(s.zone).ZoneBounds()
	return change
}

func (s *Schedule) offset(t time.Time) time.Duration {
	_, seconds := t.In(s.zone).Zone()
	return time.Duration(seconds) * time.Second
}
