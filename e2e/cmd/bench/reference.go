package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// referenceTime is what the reference work takes on the machine where the targets were set, 2 CPUs of an AMD EPYC. It is rounded up
// from 370 ms, so that noise makes no target easier there.
const referenceTime = 400 * time.Millisecond

const (
	referenceRounds = 5
	referenceSteps  = 200
)

// measureSlowness returns how many times as long as referenceTime the reference work takes here. It is at least 1, because many
// targets include waits, which a faster machine does not shorten.
func (b *bench) measureSlowness(ctx context.Context) (float64, error) {
	var times []time.Duration
	for range referenceRounds {
		start := time.Now()
		if err := doReferenceWork(ctx, filepath.Join(b.root, "reference"), b.scaled(referenceSteps)); err != nil {
			return 0, fmt.Errorf("do the reference work: %w", err)
		}
		times = append(times, time.Since(start))
	}
	took := median(times)
	b.add(Figure{Name: "the reference work", Value: took.Seconds() * 1000, Unit: "ms"})
	return max(1, float64(took)/float64(referenceTime)), nil
}

// doReferenceWork does, without Sheaf, what its work consists of. Each step encodes records, syncs them, and runs a program.
func doReferenceWork(ctx context.Context, path string, steps int) (err error) {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(path)) }()
	records := make([]Figure, 500)
	for range steps {
		data, err := json.Marshal(records)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(data, 0)
		if err := errors.Join(err, f.Sync(), json.Unmarshal(data, &records), exec.CommandContext(ctx, "/bin/true").Run()); err != nil {
			return err
		}
	}
	return nil
}

// timeTarget converts a time on the machine where the targets were set into the same multiple of the reference work here.
func (b *bench) timeTarget(there float64) float64 { return there * b.slowness }

// rateTarget is timeTarget for a rate.
func (b *bench) rateTarget(there float64) float64 { return there / b.slowness }
