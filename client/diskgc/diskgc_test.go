package diskgc

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestCollect checks the actions on a disk of 1,000 bytes and 100 inodes with a limit of 80 percent.
func TestCollect(t *testing.T) {
	usages := func(sizes ...int64) (list []RunUsage) {
		for i, s := range sizes {
			list = append(list, RunUsage{sheaf.RunID(fmt.Sprint("r", i)), s, s / 10})
		}
		return list
	}
	for name, c := range map[string]struct {
		used, files int64
		cached      int64
		runs        []RunUsage
		want        string
	}{
		"under the limit":             {used: 800, files: 80, cached: 500, runs: usages(100), want: ""},
		"fetched files are enough":    {used: 850, cached: 60, runs: usages(700), want: "shrink 50"},
		"runs too":                    {used: 900, cached: 60, runs: usages(300, 500), want: "shrink 100 ask 40 0 r1 r0"},
		"exactly all":                 {used: 900, runs: usages(50, 50), want: "shrink 100 ask 100 0 r0 r1"},
		"all of it would not help":    {used: 900, runs: usages(50, 49), want: "shrink 100"},
		"nothing is here":             {used: 1000, want: "shrink 200"},
		"inodes":                      {used: 100, files: 85, runs: usages(100), want: "ask 0 5 r0"},
		"bytes help and inodes don't": {used: 900, files: 99, runs: usages(100), want: "shrink 100 ask 100 0 r0"},
	} {
		var calls []string
		k := &Collector{
			Limits:  Limits{Disk: 80, Inodes: 80},
			Measure: func() (Usage, error) { return Usage{c.used, 1000 - c.used, c.files, 100 - c.files}, nil },
			Shrink: func(_ context.Context, n int64) (int64, error) {
				calls = append(calls, "shrink", fmt.Sprint(n))
				return min(n, c.cached), nil
			},
			Sizes: func(context.Context) ([]RunUsage, error) { return c.runs, nil },
			Report: func(bytes, files int64, runs []RunUsage, _ bool) {
				calls = append(calls, "ask", fmt.Sprint(bytes), fmt.Sprint(files))
				for _, r := range runs {
					calls = append(calls, string(r.Run))
				}
			},
			Logger: slog.New(slog.DiscardHandler),
		}
		if err := k.collect(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(calls, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestRequestIsReported: periodic checks that were frequent or slow kept the collector resting, so it never reported that work wants space.
func TestRequestIsReported(t *testing.T) {
	for _, c := range []struct{ interval, check time.Duration }{
		{200 * time.Millisecond, 0}, {time.Minute, 10 * time.Second}, {time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*(c.interval+c.check))
			defer cancel()
			shortage, requests, served := make(chan int64, 1), 0, 0
			shortage <- 200
			k := &Collector{
				Limits: Limits{Disk: 80}, Interval: c.interval, Shortage: shortage, Logger: slog.New(slog.DiscardHandler),
				OnServed: func(int64) { served++ },
				Measure:  func() (Usage, error) { return Usage{Bytes: 900, FreeBytes: 100}, nil },
				Shrink:   func(context.Context, int64) (int64, error) { return 0, nil },
				Sizes: func(context.Context) ([]RunUsage, error) {
					time.Sleep(c.check)
					return []RunUsage{{Run: "r", Bytes: 900}}, nil
				},
				Report: func(_, _ int64, _ []RunUsage, isWanted bool) {
					if isWanted {
						requests++
					}
				},
			}
			if _ = k.Run(ctx); requests != 1 || served != 1 {
				t.Errorf("%+v: got the request reported %d times and served %d, want once each", c, requests, served)
			}
		})
	}
}

func TestNoLimit(t *testing.T) {
	if bytes, files := (Limits{100, 100}).excess(Usage{Bytes: 1000, Files: 10}); bytes != 0 || files != 0 {
		t.Errorf("no limit: got an excess of %d bytes and %d files, want none", bytes, files)
	}
	if bytes, files := (Limits{80, 80}).excess(Usage{Bytes: 10, FreeBytes: 90}); bytes != 0 || files != 0 {
		t.Errorf("without inodes: got %d, %d, want no excess", bytes, files)
	}
}

func TestMeasure(t *testing.T) {
	u, err := Measure(t.TempDir())
	if err != nil || u.Bytes < 0 || u.FreeBytes <= 0 || u.Files < 0 {
		t.Errorf("got %+v, %v, want free space", u, err)
	}
}
