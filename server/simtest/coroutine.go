package simtest

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/sheaf"
)

// coroutine is product code that a client runs against the bucket. It runs until it makes a request to the bucket, and then
// waits while the simulation continues. So only one thing happens at a time, in an order that depends on the seed, as
// long as the code makes one request at a time.
type coroutine struct {
	w        *world
	c        *client
	boot     int
	wanted   func() bool // nil means always
	ctx      context.Context
	cancel   context.CancelFunc
	requests chan *bucketRequest
	ended    chan struct{} // closed when the code has returned err
	err      error
	pending  *bucketRequest // the request that waits for an answer
	done     func(error)
}

// bucketRequest is a request to the bucket.
type bucketRequest struct {
	effect   func() error
	response chan error
}

// maxAttempts is the maximum number of attempts per request, as in the product.
const maxAttempts = 3

var errNoResponse = sheaf.Unavailable.New("the bucket did not answer")

// do runs f until the client crashes. The context of f ends when its work is no longer wanted. When f returns, do
// calls done, unless the client has crashed.
func (c *client) do(wanted func() bool, f func(context.Context, publish.Destination) error, done func(error)) {
	d := &coroutine{w: c.w, c: c, boot: c.boot, wanted: wanted, requests: make(chan *bucketRequest), ended: make(chan struct{}), done: done}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	c.w.coroutines = append(c.w.coroutines, d)
	go func() {
		defer close(d.ended)
		d.err = f(d.ctx, d)
	}()
	d.next()
}

// crashed reports whether the client has crashed since the coroutine began, so that nobody receives an answer.
func (d *coroutine) crashed() bool { return !d.c.alive || d.c.boot != d.boot }

// next waits until the code makes a request or returns.
func (d *coroutine) next() {
	w := d.w
	select {
	case d.pending = <-d.requests:
		effect, requestDelay, responseDelay := d.pending.effect, w.latency(), w.latency()
		d.injectFault(&requestDelay, &responseDelay)
		w.after(requestDelay, func() { // even if the client is gone by then
			err := error(errNoResponse)
			if !w.bucket.unresponsive {
				err = effect()
			}
			if !w.faultsStopped && w.chance(15) {
				err = errNoResponse
			}
			w.after(responseDelay, func() { d.respond(err) })
		})
	case <-d.ended:
		d.cancel()
		w.coroutines = slices.DeleteFunc(w.coroutines, func(x *coroutine) bool { return x == d })
		if !d.crashed() {
			d.done(d.err)
		}
	}
}

// injectFault may cause a fault during a request.
func (d *coroutine) injectFault(requestDelay, responseDelay *int64) {
	w := d.w
	if w.faultsStopped {
		return
	}
	switch w.rng.IntN(40) {
	case 0, 1: // the client crashes
		w.after(w.between(0, 30), func() {
			if !d.crashed() {
				w.crashClient(d.c)
			}
		})
	case 2, 3: // it hangs for so long that the leader declares it lost and others continue
		stallMs, c := w.between(leaseMs, 4*leaseMs), d.c
		c.partitioned = true
		if c.stream != nil {
			c.stream.cut()
		}
		w.after(stallMs, func() { c.partitioned = false })
		if w.chance(2) {
			*requestDelay += stallMs
		} else {
			*responseDelay += stallMs
		}
	case 4: // the bucket does not respond
		w.bucket.unresponsive = true
		w.after(w.between(50, 2000), func() { w.bucket.unresponsive = false })
	}
}

func (d *coroutine) respond(err error) {
	if d.crashed() || d.wanted != nil && !d.wanted() {
		d.cancel()
	}
	if d.ctx.Err() != nil {
		err = d.ctx.Err()
	}
	req := d.pending
	d.pending = nil
	req.response <- err
	d.next()
}

// abandon ends the code at the end of the simulation.
func (d *coroutine) abandon() {
	d.cancel()
	if d.pending != nil {
		d.pending.response <- context.Canceled
	}
	for {
		select {
		case x := <-d.requests:
			x.response <- context.Canceled
		case <-d.ended:
			return
		}
	}
}

// request sends a request to the bucket, and makes up to maxAttempts attempts if there is no response.
func (d *coroutine) request(effect func() error) error {
	for attempt := 1; ; attempt++ {
		x := &bucketRequest{effect: effect, response: make(chan error)}
		d.requests <- x
		if err := <-x.response; attempt == maxAttempts || !errors.Is(err, errNoResponse) {
			return err
		}
	}
}

// MaxName returns a limit above the length of every name in the simulation.
func (*coroutine) MaxName() int { return 1024 }

// Put uploads an object in parts. An upload remains until it is completed or aborted.
func (d *coroutine) Put(_ context.Context, o publish.Object, open func() (io.ReadCloser, error)) error {
	body, err := open()
	if err != nil {
		return err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	b, upload := d.w.bucket, 0
	if err := d.request(func() error { upload = b.begin(o.Name, d); return nil }); err != nil {
		return err
	}
	return d.request(func() error { return b.complete(upload, string(data)) })
}

// Get reads an object.
func (d *coroutine) Get(_ context.Context, name string) (data []byte, version string, err error) {
	err = d.request(func() error {
		x, ok := d.w.bucket.objects[name]
		if !ok {
			return sheaf.NotFound.New("no object " + name)
		}
		data, version = []byte(x.data), x.version
		return nil
	})
	return data, version, err
}

// Replace replaces an object that has the given version.
func (d *coroutine) Replace(_ context.Context, name string, data []byte, version string) error {
	return d.request(func() error { return d.w.bucket.replace(name, string(data), version, d) })
}

// Clear lists a directory and then deletes the objects one by one, so that much may happen in between.
func (d *coroutine) Clear(_ context.Context, dir string, keep func(string, bool) bool) error {
	b := d.w.bucket
	var doomed []string
	var uploads []int
	if err := d.request(func() error {
		doomed, uploads = nil, nil
		for _, name := range slices.Sorted(maps.Keys(b.objects)) {
			if strings.HasPrefix(name, dir+"/") && !keep(name, true) {
				doomed = append(doomed, name)
			}
		}
		for _, n := range slices.Sorted(maps.Keys(b.uploads)) {
			if name := b.uploads[n].name; strings.HasPrefix(name, dir+"/") && !keep(name, false) {
				uploads = append(uploads, n)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	for _, name := range doomed {
		if err := d.request(func() error { b.remove(name); return nil }); err != nil {
			return err
		}
	}
	for _, n := range uploads {
		if err := d.request(func() error { delete(b.uploads, n); return nil }); err != nil {
			return err
		}
	}
	return nil
}

// Sync does nothing.
func (d *coroutine) Sync(context.Context) error { return d.ctx.Err() }

// Close does nothing.
func (d *coroutine) Close() error { return nil }
