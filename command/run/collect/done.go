package collect

import "sync"

// doneQueue lists finished items in the file of -done once their outputs are on the disk: after a power failure, a listed item would
// never run again. The partitions that end during one sync share the next.
type doneQueue struct {
	mu      sync.Mutex
	waiting []doneTask
	isBusy  bool
	idle    sync.WaitGroup
}

type doneTask struct {
	partition int
	result    []byte
	outputs   []string
}

// addDone lists the items of a success in the file of -done. The caller holds mu.
func (c *Collector) addDone(partition int, outputs []string) {
	task := doneTask{partition, c.table.Excerpt(partition), outputs}
	if len(outputs) == 0 || c.in.Out.Uploads != nil {
		c.listDone(task, nil)
		return
	}
	q := &c.doneQueue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting = append(q.waiting, task); !q.isBusy {
		q.isBusy = true
		q.idle.Go(c.syncDone)
	}
}

func (c *Collector) syncDone() {
	for q := &c.doneQueue; ; {
		q.mu.Lock()
		batch := q.waiting
		q.waiting, q.isBusy = nil, len(batch) > 0
		q.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		var outputs []string
		for _, task := range batch {
			outputs = append(outputs, task.outputs...)
		}
		err := c.in.Out.Dir.Sync(outputs)
		for _, task := range batch {
			c.listDone(task, err)
		}
	}
}

func (c *Collector) listDone(task doneTask, syncErr error) {
	if !c.in.State.Done.Add(task.partition, task.result, syncErr) {
		c.requestDrain()
	}
}
