package leaktest

import (
	"testing"
	"time"
)

func TestFindLeaks(t *testing.T) {
	end := make(chan struct{})
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		<-end
	}()
	if err := findLeaks(0); err == nil {
		t.Error("got no leak, want the blocked goroutine")
	}
	time.AfterFunc(2*time.Second, func() { close(end) }) // longer than goleak waits
	if err := findLeaks(exitTimeout); err != nil {
		t.Errorf("one that ends late was not waited for: %v", err)
	}
	<-gone
}
