package agent

import (
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// GCConfig says how full a client's disk may get before the client deletes spare data.
type GCConfig struct {
	DiskUsage  int    `hcl:"disk_usage,optional"`  // 90: percent of the bytes; 100 means no limit
	InodeUsage int    `hcl:"inode_usage,optional"` // 90: percent of the inodes; 100 means no limit
	Interval   string `hcl:"interval,optional"`    // 1m: time between two checks
}

// apply checks the settings and copies them: the percentages and the time between two checks.
func (c *GCConfig) apply(disk, inodes *int, interval *time.Duration) error {
	if c == nil {
		return nil
	}
	for name, p := range map[string]struct {
		percent int
		to      *int
	}{"disk_usage": {c.DiskUsage, disk}, "inode_usage": {c.InodeUsage, inodes}} {
		if p.percent < 0 || p.percent > 100 {
			return sheaf.Invalid.Errorf("%s is %d", name, p.percent).WithField("client.gc." + name).WithLimit("1 to 100").
				WithHint("write a percentage; 100 means no limit")
		}
		*p.to = p.percent
	}
	return parseDurations("client.gc", 100*time.Millisecond, map[string]durationSetting{"interval": {c.Interval, interval}})
}
