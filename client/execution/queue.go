package execution

import "slices"

// span is count partitions from first on, all at the same attempt and generation. Queued executions are kept
// only in this form.
type span struct {
	first, count        uint32
	attempt, generation uint32
}

// end returns the partition after the last.
func (s span) end() uint32 { return s.first + s.count }

func (s span) contains(partition, attempt uint32) bool {
	return attempt == s.attempt && partition >= s.first && partition < s.end()
}

// queue holds the assigned executions of a run that have not begun, in order of arrival. Its size is its
// number of spans.
type queue struct {
	spans []span // spans[head:] are live; none is empty
	head  int
	count int // partitions in all spans
}

// push appends s, and merges it with the last span if it continues that one.
func (q *queue) push(s span) {
	if s.count == 0 {
		return
	}
	q.count += int(s.count)
	if n := len(q.spans); n > q.head {
		last := &q.spans[n-1]
		if last.end() == s.first && last.attempt == s.attempt && last.generation == s.generation {
			last.count += s.count
			return
		}
	}
	if q.head == len(q.spans) {
		q.spans, q.head = q.spans[:0], 0
	} else if q.head > 32 && q.head > len(q.spans)/2 {
		n := copy(q.spans, q.spans[q.head:])
		q.spans, q.head = q.spans[:n], 0
	}
	q.spans = append(q.spans, s)
}

// front returns the first partition of a queue that is not empty.
func (q *queue) front() uint32 { return q.spans[q.head].first }

// pop takes up to limit consecutive partitions from the front. The count of the returned span is 0 if the
// queue is empty.
func (q *queue) pop(limit uint32) span {
	if q.head == len(q.spans) || limit == 0 {
		return span{}
	}
	front := &q.spans[q.head]
	out := *front
	out.count = min(out.count, limit)
	front.first += out.count
	front.count -= out.count
	q.count -= int(out.count)
	if front.count == 0 {
		q.head++
		if q.head == len(q.spans) {
			q.spans, q.head = q.spans[:0], 0
		}
	}
	return out
}

// popBack takes up to limit partitions from the back: they came last and would have begun last.
func (q *queue) popBack(limit uint32) span {
	n := len(q.spans)
	if q.head == n || limit == 0 {
		return span{}
	}
	retracted := &q.spans[n-1]
	out := *retracted
	out.count = min(out.count, limit)
	out.first = retracted.end() - out.count
	retracted.count -= out.count
	q.count -= int(out.count)
	if retracted.count == 0 {
		q.spans = q.spans[:n-1]
		if q.head == n-1 {
			q.spans, q.head = q.spans[:0], 0
		}
	}
	return out
}

// remove drops the partitions that are both in the queue and in s, at the same attempt, and returns how many.
func (q *queue) remove(s span) int {
	removed := 0
	for i := q.head; i < len(q.spans); i++ {
		x := q.spans[i]
		lo, hi := max(x.first, s.first), min(x.end(), s.end())
		if lo >= hi || x.attempt != s.attempt {
			continue
		}
		removed += int(hi - lo)
		left, right := x, x
		left.count = lo - x.first
		right.first, right.count = hi, x.end()-hi
		switch {
		case left.count > 0 && right.count > 0:
			q.spans[i] = left
			q.spans = slices.Insert(q.spans, i+1, right)
			i++
		case left.count > 0:
			q.spans[i] = left
		case right.count > 0:
			q.spans[i] = right
		default:
			q.spans = slices.Delete(q.spans, i, i+1)
			i--
		}
	}
	q.count -= removed
	if q.head == len(q.spans) {
		q.spans, q.head = q.spans[:0], 0
	}
	return removed
}
