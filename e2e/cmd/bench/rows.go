package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	tableRows   = 100_000
	tableRounds = 5
	tableTarget = 1000 // ms
)

// rows measures how long a table takes from its submission, with the rows in the request, until each row is a partition.
func (b *bench) rows(ctx context.Context) error {
	a, err := b.startDev(ctx, "rows")
	if err != nil {
		return err
	}
	defer a.stop()
	job, err := a.api.Parse(ctx, api.ParseRequest{HCL: `
job "rows" {
  split {
    rows = [{ name = "x", rate = 0.1, seed = 1 }]
  }
  task "hold" {
    driver = "mock"
    config {
      duration = "1h"
    }
  }
}`})
	if err != nil {
		return fmt.Errorf("parse the job: %w", err)
	}
	n := b.scaled(tableRows)
	table := &sheaf.Rows{Columns: []string{"name", "rate", "seed"}}
	for i := range n {
		table.Values = append(table.Values, []string{fmt.Sprintf("experiment-%06d", i*7919%n), "0." + strconv.Itoa(i%97), strconv.Itoa(i)})
	}
	job.Split.Rows = table
	var elapsed []float64
	for range tableRounds {
		once, err := a.splitOnce(ctx, job, n)
		if err != nil {
			return err
		}
		elapsed = append(elapsed, milliseconds(once))
	}
	slices.Sort(elapsed)
	b.add(Figure{
		Key: "rows", Name: fmt.Sprintf("%d rows of a table become partitions, median", n), Value: quantile(elapsed, 0.5), Unit: "ms",
		Target: b.timeTarget(tableTarget), AtMost: true,
		Detail: fmt.Sprintf("%d rounds; from the submission to the partitions", tableRounds),
	})
	return nil
}
