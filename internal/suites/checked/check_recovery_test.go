//go:build system

package checked

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
)

// TestRecovery checks which faults fail the recovery test, and which leave it without a result.
func TestRecovery(t *testing.T) {
	failLists := func(err error) func(*checked) {
		return func(c *checked) {
			c.store.SetHook(func(_ context.Context, op, _ string) error { return map[string]error{"list": err}[op] })
		}
	}
	for name, c := range map[string]struct {
		fault   func(*checked)
		local   bool
		wantErr string
	}{
		"no fault":                {fault: func(*checked) {}},
		"a failing listing":       {fault: failLists(objstore.ErrTransient), wantErr: objstore.ErrTransient.Error()},
		"a denied listing":        {fault: failLists(objstore.ErrAuth), wantErr: "not checked"},
		"a lost object":           {fault: func(c *checked) { c.lose("40") }, wantErr: "would not find the evicted offsets 40 to 79"},
		"a lost object, if local": {fault: func(c *checked) { c.lose("40") }, local: true, wantErr: "not checked"},
		"retention":               {fault: func(c *checked) { c.grow(3); c.Upload(); c.Delete(0); c.Delete(40); c.WriteManifests() }, wantErr: "not checked"},
		"a damaged batch": {wantErr: "checksum mismatch", fault: func(c *checked) {
			for _, key := range c.store.Keys() {
				if strings.HasSuffix(key, ".log") {
					c.store.Corrupt(key, func(data []byte) []byte { data[100]++; return data })
				}
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			a := newChecked(t, sim.New(sim.Options{}), "a")
			a.Upload()
			a.WriteManifests()
			c.fault(a)
			read, err := recoveryOf(a, c.local).Run(t.Context())
			if (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) || (read == 1) != (err == nil) ||
				errors.Is(err, check.ErrNotChecked) != (c.wantErr == "not checked") {
				t.Errorf("read %d samples, with the error %v; want %q", read, err, c.wantErr)
			}
		})
	}
}

func recoveryOf(c *checked, local bool) check.Recovery {
	return check.Recovery{
		Store: bucket.Plain(c.store), Prefix: replicatest.Prefix, SharePrefix: replicatest.Prefix, Volume: "a", Format: segment.Kafka,
		Samples: []check.Sample{{Path: replicatest.Partition, Start: 40, End: 79, Local: local}},
	}
}

// TestRecoveryCost checks that the recovery test reads nothing of other volumes.
func TestRecoveryCost(t *testing.T) {
	store := sim.New(sim.Options{})
	a := newChecked(t, store, "a")
	requests := func() int { return store.Count("get") + store.Count("head") + store.Count("list") }
	var costs []int
	for _, c := range []*checked{a, newChecked(t, store, "b"), newChecked(t, store, "c")} {
		c.Upload()
		c.WriteManifests()
		before := requests()
		_, err := recoveryOf(a, false).Run(t.Context())
		a.must(err)
		costs = append(costs, requests()-before)
	}
	t.Log(costs)
	if costs[2] != costs[0] || costs[0] > 15 {
		t.Errorf("with one, two and three volumes, the test needs %v requests", costs)
	}
}
