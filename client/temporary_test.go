package client

import (
	"fmt"
	"testing"
)

// TestSyncsOfClients: a client with a data directory syncs each result before it reports it. One without, as local runs
// have it, deletes its data when it ends, and each sync would only delay the run.
func TestSyncsOfClients(t *testing.T) {
	for name, syncsPerPartition := range map[string]int64{"kept": 1, "temporary": 0} {
		t.Run(name, func(t *testing.T) {
			l := newFakeLeader(t)
			c, stop := l.start(l.config(func(c *Config) {
				if syncsPerPartition == 0 {
					c.DataDir = ""
				}
			}))
			const partitions = 5
			l.run("r", mockJob(nil), partitions)
			var before int64
			for p := range uint32(partitions) {
				l.assign("r", p, 1, 1)
				l.result(fmt.Sprintf("r.%d.1", p))
				if p == 0 { // it also syncs the new directories
					before = c.disk.Syncs()
				}
			}
			if got := c.disk.Syncs() - before; got != syncsPerPartition*(partitions-1) {
				t.Errorf("%d partitions: got %d syncs, want %d each", partitions-1, got, syncsPerPartition)
			}
			stop()
			if got := c.disk.Syncs(); syncsPerPartition == 0 && got != 0 {
				t.Errorf("temporary client: got %d syncs, want none", got)
			}
		})
	}
}
