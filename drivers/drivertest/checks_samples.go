package drivertest

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// testSamples applies to drivers with the attribute driver.NAME.samples.
func testSamples(t *testing.T, b *fixture) {
	fp, err := b.driver.Fingerprint(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if fp.GetAttributes()["driver."+fp.GetName()+".samples"] == "" {
		return
	}
	const heldMiB = "20"
	spinning, sleeping := b.start(t, "spin"), b.start(t, "hold", heldMiB, "3600")
	for _, start := range []*driverpb.Start{spinning, sleeping} {
		b.session.Start(start)
		b.session.Printed(start.GetExecution(), "ready")
		defer b.session.Wait(start.GetExecution())
		defer b.session.Stop(start.GetExecution(), "SIGKILL", 0)
	}
	request := &driverpb.Measure{Executions: []string{spinning.GetExecution(), "never-was.0.1", sleeping.GetExecution()}, Tag: "tag"}
	var reply *driverpb.Samples
	for deadline := time.After(waitTimeout); ; time.Sleep(10 * time.Millisecond) {
		b.session.send(&driverpb.Command{Body: &driverpb.Command_Measure{Measure: request}})
		select {
		case reply = <-b.session.samples:
		case <-deadline:
			t.Fatalf("samples = %v, want a busy task and an idle one with %s MiB", reply, heldMiB)
		}
		list := reply.GetList()
		if len(list) != 2 || reply.GetTag() != request.Tag {
			t.Fatalf("samples = %v, want two and the tag", reply)
		}
		if list[0].Busy && !list[1].Busy && list[1].MemoryBytes >= 20<<20 && list[1].MemoryBytes <= max(b.Memory, 100<<20) {
			return
		}
	}
}
