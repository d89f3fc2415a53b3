package cron

import "time"

// horizon is how many days Next looks ahead. 29 February is missing for up to eight years, and with a weekday for up to 40.
const horizon = 41 * 366

// Zone returns the time zone of the schedule.
func (s *Schedule) Zone() *time.Location { return s.zone }

// Next returns the first start after t, or the zero time if there is none within 40 years.
func (s *Schedule) Next(t time.Time) time.Time {
	if s.elapsed {
		return s.shown(t)
	}
	// A day early: after a change of the clocks, a start of the date before can still come.
	local := t.In(s.zone)
	date := time.Date(local.Year(), local.Month(), local.Day()-1, 0, 0, 0, 0, time.UTC)
	for range horizon {
		if s.selects(date) {
			if next := s.on(date, t); !next.IsZero() {
				return next.In(s.zone)
			}
		}
		date = date.AddDate(0, 0, 1)
	}
	return time.Time{}
}

// shown returns the first minute after t at which the clock shows a selected time.
func (s *Schedule) shown(t time.Time) time.Time {
	end := t.AddDate(0, 0, horizon)
	for at := t.Truncate(time.Minute).Add(time.Minute); at.Before(end); {
		local := at.In(s.zone)
		h, m := local.Hour(), local.Minute()
		var skip int // minutes until the next candidate, unless the clocks change before
		switch {
		case !s.selects(time.Date(local.Year(), local.Month(), local.Day(), 0, 0, 0, 0, time.UTC)):
			skip = 24*60 - 60*h - m
		case !has(s.hours, h):
			skip = 60 - m
		case !has(s.minutes, m):
			skip = 1
		default:
			return local.Add(-time.Duration(local.Second()) * time.Second)
		}
		at = at.Add(time.Duration(skip) * time.Minute)
		if _, change := local.ZoneBounds(); !change.IsZero() && at.After(change) {
			at = change
		}
	}
	return time.Time{}
}

// selects reports whether the schedule has starts on a date.
func (s *Schedule) selects(date time.Time) bool {
	if !has(s.months, int(date.Month())) {
		return false
	}
	day, weekday := has(s.days, date.Day()), has(s.weekdays, int(date.Weekday()))
	day = day || s.lastDay && date.AddDate(0, 0, 1).Day() == 1
	if s.either {
		return day || weekday
	}
	return day && weekday
}

// on returns the first start of a date that is after t, or the zero time.
func (s *Schedule) on(date, t time.Time) time.Time {
	for h := range 24 {
		hour := date.Add(time.Duration(h) * time.Hour)
		if !has(s.hours, h) || hour.Add(time.Hour+reach).Before(t) {
			continue
		}
		for m := range 60 {
			if !has(s.minutes, m) {
				continue
			}
			if at := s.start(hour.Add(time.Duration(m) * time.Minute)); at.After(t) {
				return at
			}
		}
	}
	return time.Time{}
}

// reach is longer than any offset from UTC, and shorter than the time between two changes of the clocks.
const reach = 15 * time.Hour

// start returns the first time at which clocks of the zone show clock, whose own zone is UTC. If the clocks were set forward
// over it, start returns the time of that change. A later clock never gives an earlier start.
func (s *Schedule) start(clock time.Time) time.Time {
	before, after := s.offset(clock.Add(-reach)), s.offset(clock.Add(reach))
	if at := clock.Add(-before); s.offset(at) == before {
		return at
	}
	if at := clock.Add(-after); s.offset(at) == after {
		return at
	}
	change, _ := clock.Add(-before).In(s.zone).ZoneBounds()
	return change
}

func (s *Schedule) offset(t time.Time) time.Duration {
	_, seconds := t.In(s.zone).Zone()
	return time.Duration(seconds) * time.Second
}
