package store

// TruncateStdout applies the limit of stderr to stdout. A longer stdout keeps only its head and its tail. If the disk is full, it
// reuses the space that it already has.
func (l *Logs) TruncateStdout() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return nil
	}
	if err := l.rings[0].truncate(l.run.store.logLimits[1]); err != nil {
		return l.wrap(err)
	}
	return nil
}

func (g *ring) truncate(limit int64) error {
	g.lossy = true
	if g.end-g.dropped() <= limit {
		if g.dropped() > 0 {
			return nil
		}
		return g.setLimit(limit)
	}
	headLen, tailLen := limit/2, limit-limit/2
	if g.dropped() > 0 { // the head or the tail may be shorter than half
		tailLen = min(g.end-g.tailStart(), max(tailLen, limit-g.headCap))
		headLen = min(g.headCap, limit-tailLen)
	}
	tail := make([]byte, tailLen)
	for off, pos := g.end-int64(len(tail)), 0; pos < len(tail); {
		_, n, err := g.readAt(off, tail[pos:])
		if err != nil {
			return err
		}
		off, pos = off+int64(n), pos+n
	}
	g.end -= tailLen
	g.headCap, g.tailCap, g.slack, g.summed = headLen, tailLen, ringSlack, 0
	if err := g.write(tail, ""); err != nil {
		return err
	}
	if err := g.writeHeader(); err != nil {
		return err
	}
	return g.f.Truncate(ringHeaderLen + min(g.end, g.headCap+g.capacity()))
}

// setLimit changes the limit of a log that has not dropped anything. The limit must be at least the log's size.
func (g *ring) setLimit(limit int64) error {
	g.headCap, g.tailCap, g.summed = limit/2, limit-limit/2, 0
	if g.f == nil {
		return nil
	}
	return g.writeHeader()
}

// Skip records a gap of missing bytes, after which rest more bytes will follow. If the log already has a gap, only
// its head is kept.
func (l *Logs) Skip(stderr bool, missing, rest int64) error {
	if missing == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := streamIndex(stderr)
	g := &l.rings[i]
	if g.f == nil {
		if err := l.makeDir(); err != nil {
			return l.wrap(err)
		}
		if err := g.spill(l.run.logName(l.key, i)); err != nil {
			return l.wrap(err)
		}
	}
	if err := g.skip(missing, rest); err != nil {
		return l.wrap(err)
	}
	return nil
}

func (g *ring) skip(missing, rest int64) error {
	if g.dropped() == 0 {
		if g.summed == g.end {
			g.headSum = g.sum
		}
		g.headCap = g.end
	}
	g.tailCap, g.slack = rest, ringSlack
	g.end += missing
	if err := g.f.Truncate(ringHeaderLen + min(g.end, g.headCap+g.capacity())); err != nil {
		return err
	}
	return g.writeHeader()
}

// IsStdoutCut reports whether stdout has exceeded its limit, so that its middle is missing.
func (l *Logs) IsStdoutCut() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rings[0].dropped() > 0
}
