package swarm

import "time"

const (
	// After timeoutFactor usual times, a transfer from a peer is given up. After lateFactor, nobody else waits for a transfer.
	timeoutFactor, minTimeout = 4, 2 * time.Second
	lateFactor, minLateTime   = 3, 500 * time.Millisecond
	// firstTimeout applies before any transfer has ended.
	firstTimeout = 10 * time.Second
	// A transfer should last minTransferTime and transferRoundTrips, so that its messages cost little time and CPU. On fast or long
	// links it therefore has several blocks, up to maxSpan.
	minTransferTime    = 20 * time.Millisecond
	transferRoundTrips = 6
	maxSpan            = maxBlocks / 4
)

// average is a moving average of the time of a block. It is 0 before the first sample.
type average time.Duration

func (a *average) add(sample time.Duration) {
	if *a == 0 {
		*a = average(sample)
	}
	*a += (average(sample) - *a) / 8
}

// pace has the measurements of a swarm, and derives the size and the timeout of its transfers.
type pace struct {
	fromHolder, fromPeers average
	roundTrip             time.Duration // the shortest; 0 if none is known
	span                  int           // blocks of a transfer
}

func (p *pace) addRoundTrip(d time.Duration) {
	if d > 0 && (p.roundTrip == 0 || d < p.roundTrip) {
		p.roundTrip = d
	}
}

// addTransfer records a transfer that has succeeded.
func (p *pace) addTransfer(blocks int, elapsed time.Duration, isFromHolder bool) {
	if p.usual() > 0 { // one slow reader must not set the pace
		elapsed = min(elapsed, p.lateTime(blocks))
	}
	if !isFromHolder {
		p.fromPeers.add(elapsed / time.Duration(blocks))
	} else {
		p.fromHolder.add(elapsed / time.Duration(blocks))
	}
	switch target := max(minTransferTime, transferRoundTrips*p.roundTrip); {
	case elapsed > 2*target:
		p.span = max(1, min(p.span, blocks/2))
	case elapsed < target/2 && blocks >= p.span && (isFromHolder || p.fromHolder == 0): // an idle link may allow a burst
		p.span = min(2*p.span, maxSpan)
	}
}

// usual returns the usual time of a block, or 0.
func (p *pace) usual() time.Duration { return time.Duration(max(p.fromHolder, p.fromPeers)) }

func (p *pace) timeout(blocks int) time.Duration { return p.limit(timeoutFactor*blocks, minTimeout) }

func (p *pace) lateTime(blocks int) time.Duration { return p.limit(lateFactor*blocks, minLateTime) }

func (p *pace) limit(usualTimes int, floor time.Duration) time.Duration {
	if p.usual() == 0 {
		return firstTimeout
	}
	return max(floor, time.Duration(usualTimes)*p.usual())
}
