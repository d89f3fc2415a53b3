package agent

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// TestStagesStopInReverse checks the shutdown order: a stage runs until all later stages have returned.
func TestStagesStopInReverse(t *testing.T) {
	for name, broken := range map[string]int{"interrupted": -1, "the first fails": 0, "the last fails": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithCancel(context.Background())
				defer stop()
				fail := errors.New("broken")
				trigger := make(chan struct{})
				var mu sync.Mutex
				var stopping []int
				var stages []func(context.Context) error
				for i := range 3 {
					stages = append(stages, func(ctx context.Context) error {
						var err error
						if i == broken {
							select {
							case <-trigger:
								err = fail
							case <-ctx.Done():
							}
						} else {
							<-ctx.Done()
						}
						mu.Lock()
						defer mu.Unlock()
						stopping = append(stopping, i)
						return err
					})
				}
				done := make(chan error, 1)
				go func() { done <- runStages(ctx, stages) }()
				synctest.Wait()
				want := []int{2, 1, 0}
				if broken >= 0 {
					close(trigger)
					if broken == 0 {
						want = []int{0, 2, 1}
					}
				} else {
					stop()
				}
				err := <-done
				if (err != nil) != (broken >= 0) {
					t.Errorf("got %v, want an error only if a stage fails", err)
				}
				if !slices.Equal(stopping, want) {
					t.Errorf("got stop order %v, want %v", stopping, want)
				}
			})
		})
	}
}
