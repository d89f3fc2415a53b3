package exit

import (
	"context"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"
)

// EchoTime is how long after a diverted SIGINT another counts as the same Ctrl-C. Wrappers such as timeout pass it on.
const EchoTime = 100 * time.Millisecond

// handlerKey is that of the handler of DivertInterrupt in a context.
type handlerKey struct{}

// OnSignals returns a context that SIGINT and SIGTERM cancel.
func OnSignals() (_ context.Context, stop func()) {
	handler, signals := new(atomic.Pointer[func()]), make(chan os.Signal, 2)
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), handlerKey{}, handler))
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		var diverted time.Time
		for s := range signals {
			if handle := handler.Swap(nil); handle != nil && s == os.Interrupt {
				diverted = time.Now()
				go (*handle)()
			} else if s != os.Interrupt || time.Since(diverted) > EchoTime {
				cancel()
			}
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		cancel()
	}
}

// DivertInterrupt makes the next SIGINT call a function, instead of canceling the context of OnSignals from which ctx derives.
func DivertInterrupt(ctx context.Context, handle func()) (restore func()) {
	handler, ok := ctx.Value(handlerKey{}).(*atomic.Pointer[func()])
	if !ok {
		return func() {}
	}
	handler.Store(&handle)
	return func() { handler.Store(nil) }
}
