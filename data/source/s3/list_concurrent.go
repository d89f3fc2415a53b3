package s3

import (
	"context"
	"sync"

	"github.com/minio/minio-go/v7"
)

// listConcurrency is the number of concurrent requests of a listing: as many as bring a slow service up to its speed again
// after a pause.
const listConcurrency = 32

// listConcurrently lists the keys after those listed so far, in concurrent ranges.
func (l *listing) listConcurrently() error {
	ctx, cancel := context.WithCancel(l.ctx)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer cancel()

	type respond struct {
		part *rangeTask
		page page
		err  error
	}
	results := make(chan respond, listConcurrency)
	p := newRangePlanner(l.prefix(), l.page, targetRangeKeys, l.excludedPrefix)
	for inFlight := 0; ; {
		for inFlight < listConcurrency {
			task := p.next()
			if task == nil {
				break
			}
			inFlight++
			r := task.keyRange
			requests.Go(func() {
				got, err := l.request(ctx, &r)
				results <- respond{task, got, err}
			})
		}
		first, done := p.popReady()
		if done {
			return nil
		}
		if first != nil {
			if first.err != nil {
				return first.err
			}
			if err := l.addObjects(first.page); err != nil {
				return err
			}
		}
		for wait := first == nil; wait || len(results) > 0; wait = false {
			res := <-results
			inFlight--
			if res.err != nil {
				p.fail(res.part, res.err)
			} else {
				p.complete(res.part, res.page)
			}
		}
	}
}

// request requests one page of a range.
func (l *listing) request(ctx context.Context, r *keyRange) (page, error) {
	for p, err := range l.s.pages(ctx, minio.ListObjectsOptions{Prefix: r.prefix, Recursive: !r.delimited, StartAfter: r.after}) {
		if err != nil {
			return page{}, l.wrapError(err)
		}
		return p, nil
	}
	return page{}, ctx.Err()
}
