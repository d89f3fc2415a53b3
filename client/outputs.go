package client

import (
	"os"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/sheaf"
)

// OpenOutput opens a file of an attempt's output on this client, while Run is running. The caller may move the file if nobody
// needs this client's data afterwards.
func (c *Client) OpenOutput(run sheaf.RunID, partition int, attempt uint32, output, path string) (*os.File, error) {
	w := c.running.Load()
	if w == nil {
		return nil, sheaf.Unavailable.New("the client is not running")
	}
	st, err := w.store.Run(run)
	if err != nil {
		return nil, err
	}
	f, _, err := st.OpenWithSize(store.Key{Partition: partition, Attempt: attempt}, output, path)
	return f, err
}
