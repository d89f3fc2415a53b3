package statedb

import (
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Start is the time when an execution started, from which its timeout counts. The wall clock may jump before the next process
// reads it, so it is also recorded on the machine's monotonic clock.
type Start struct {
	Started time.Time     `json:"started"`
	Boot    string        `json:"boot,omitempty"`   // identifies the boot of the machine
	Uptime  time.Duration `json:"uptime,omitempty"` // on the monotonic clock, which begins with the boot
}

// clockReading is one instant on both clocks.
type clockReading struct {
	now    time.Time
	boot   string // empty if unknown
	uptime time.Duration
}

func readClocks() clockReading {
	m := clockReading{now: time.Now()}
	var ts unix.Timespec
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err == nil && unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts) == nil {
		m.boot, m.uptime = strings.TrimSpace(string(id)), time.Duration(ts.Nano())
	}
	return m
}

// NewStart returns the start of an execution that began in this process.
func NewStart(t time.Time) Start { return newStart(t, readClocks()) }

func newStart(t time.Time, m clockReading) Start {
	s := Start{Started: t.Round(0), Boot: m.boot}
	if m.boot != "" {
		s.Uptime = m.uptime - m.now.Sub(t)
	}
	return s
}

// Time returns the start as a time that can be compared with others of this process.
func (s Start) Time() time.Time { return s.timeAt(readClocks()) }

func (s Start) timeAt(m clockReading) time.Time {
	if s.Boot == "" || s.Boot != m.boot { // an older version wrote it, or the machine has rebooted
		return s.Started
	}
	return m.now.Add(s.Uptime - m.uptime)
}
