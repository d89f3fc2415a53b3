package containerd_test

import (
	"slices"
	"testing"
	"time"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/pkg/namespaces"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
)

// TestUnusedImages: images that no run has used for long are removed when another image is prepared. Prepared
// images, images of running containers, and images of others stay. A removed image is fetched again when
// needed.
func TestUnusedImages(t *testing.T) {
	conn, err := client.New(daemon.Address, client.WithTimeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx := namespaces.WithNamespace(t.Context(), "sheaf")
	names := func() (list []string) {
		all, err := conn.ImageService().List(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, img := range all {
			list = append(list, img.Name)
		}
		return list
	}
	before := names()
	d := containerd.New()
	dir := t.TempDir()
	if _, err := d.Recover(t.Context(), &driverpb.RecoverRequest{StateDir: dir}); err != nil {
		t.Fatal(err)
	}
	// User makes the images differ, so that each has its own digest.
	prepare := func(archive string) (handle, name string) {
		t.Helper()
		known := names()
		got, err := d.Prepare(t.Context(), &driverpb.PrepareRequest{Run: "r", ConfigJson: config(t, archive, "true"), StateDir: dir})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names() {
			if !slices.Contains(known, n) {
				name = n
			}
		}
		return got.GetHandle(), name
	}
	runs, idle, held, next := busybox(t, "11"), busybox(t, "12"), busybox(t, "13"), busybox(t, "14")
	runsHandle, runsName := prepare(runs)
	idleHandle, idleName := prepare(idle)
	heldHandle, heldName := prepare(held)
	if _, _ = prepare(held); slices.Contains([]string{runsName, idleName, heldName}, "") {
		t.Fatalf("got image names %q, %q and %q, want none empty", runsName, idleName, heldName)
	}
	img, err := conn.ImageService().Get(ctx, idleName)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.ImageService().Create(ctx, images.Image{Name: "somebody.test/else:1", Target: img.Target}); err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, driver: d, stateDir: dir, image: runs, handle: runsHandle, session: drivertest.Open(t, d)}
	sleeping := n.sh("echo up; sleep 600")
	n.session.Start(sleeping)
	n.session.Printed(sleeping.GetExecution(), "up")
	for _, h := range []string{runsHandle, idleHandle, heldHandle} { // the last was prepared twice
		if err := d.Release(t.Context(), h); err != nil {
			t.Fatal(err)
		}
	}
	prepare(idle) // used again just now, and the last search was a moment ago: nothing is removed
	if err := d.Release(t.Context(), idleHandle); err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(names(), idleName) {
		t.Error("a recently used image was removed, want it retained")
	}
	containerd.SetImageTTL(d, time.Nanosecond)
	_, nextName := prepare(next)
	left := names()
	if slices.Contains(left, idleName) {
		t.Errorf("the unused image still exists, want it removed")
	}
	for desc, name := range map[string]string{"that a container runs from": runsName, "that is prepared still": heldName,
		"that was just prepared": nextName, "that is not ours": "somebody.test/else:1"} {
		if !slices.Contains(left, name) {
			t.Errorf("the image %s was removed, want it retained", desc)
		}
	}
	n.session.Stop(sleeping.GetExecution(), "SIGKILL", 0)
	n.session.Wait(sleeping.GetExecution())
	if _, name := prepare(idle); name != idleName {
		t.Errorf("imported again: got name %q, want %q", name, idleName)
	}
	for _, name := range names() {
		if !slices.Contains(before, name) {
			if err := conn.ImageService().Delete(ctx, name); err != nil {
				t.Error(err)
			}
		}
	}
}
