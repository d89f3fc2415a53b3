package cgroup

import (
	"path/filepath"
	"testing"
)

func TestAllowance(t *testing.T) {
	type files map[string]string
	for _, tc := range []struct {
		name   string
		v2     bool
		groups map[string]files
		want   Allowance
	}{
		{"nothing limited in v2", true,
			map[string]files{"/": {}, "/pod": {"cpu.max": "max 100000", "memory.max": "max", "pids.max": "max"}}, Allowance{}},
		{"a pod's limits above the container's", true, map[string]files{
			"/":          {},
			"/pod":       {"cpu.max": "200000 100000", "memory.max": "4294967296", "pids.max": "1000"},
			"/pod/agent": {"cpu.max": "max 100000", "memory.max": "8589934592", "memory.high": "max", "pids.max": "max"},
		}, Allowance{CPUs: 2, Memory: 4 << 30, Pids: 1000}},
		{"a throttled unit", true,
			map[string]files{"/": {}, "/unit": {"cpu.max": "50000 100000", "memory.max": "2147483648", "memory.high": "1073741824"}},
			Allowance{CPUs: 0.5, Memory: 1 << 30}},
		{"nothing limited in v1", false,
			map[string]files{"/": {"cpu.cfs_quota_us": "-1", "cpu.cfs_period_us": "100000",
				"memory.limit_in_bytes": "9223372036854771712"}}, Allowance{}},
		{"a container in v1", false, map[string]files{
			"/": {"cpu.cfs_quota_us": "150000", "cpu.cfs_period_us": "100000", "memory.limit_in_bytes": "1073741824", "pids.max": "max"},
			"/a": {"cpu.cfs_quota_us": "-1", "cpu.cfs_period_us": "100000", "memory.limit_in_bytes": "9223372036854771712",
				"pids.max": "50"},
		}, Allowance{CPUs: 1.5, Memory: 1 << 30, Pids: 50}},
	} {
		mount, own := t.TempDir(), "/"
		for group, content := range tc.groups {
			if len(group) > len(own) {
				own = group
			}
			makeDir(t, mount, group)
			for name, value := range content {
				writeFile(t, filepath.Join(mount, group), name, value+"\n")
			}
		}
		all := hierarchies{unified: {mount, own}}
		if !tc.v2 {
			h := hierarchy{mount, own}
			all = hierarchies{"memory": h, "pids": h, "cpu": h, unified: {t.TempDir(), "/"}}
		}
		if got := all.allowance(); got != tc.want {
			t.Errorf("%s: %+v, want %+v", tc.name, got, tc.want)
		}
	}
}
