package bench

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// ingestRun has four connections, and objects of 1 MB.
func ingestRun(store objstore.Store) *run {
	p := &Plan{settings: config.Default(), options: Options{Runtime: DefaultRuntime}, data: dataset{segments: 4, segmentSize: 1e6}}
	p.settings.Upload.Concurrency = 4
	return &run{Plan: p, progress: func(string) {}, store: store, features: objstore.Features{EnforcesChecksum: true}}
}

func TestIngest(t *testing.T) {
	for _, c := range []struct {
		limit     string
		bandwidth config.Rate
		parallel  int           // the PUTs that the store serves at a time
		put       time.Duration // of each
		one, all  float64
		text      string
	}{
		{limitConcurrency, config.UnlimitedRate, 8, 100 * time.Millisecond, 10, 40, "ingest of 40.0 MB/s, limited by upload.concurrency"},
		{limitLink, config.UnlimitedRate, 2, 100 * time.Millisecond, 10, 20, "a second time, they sustain at least 10.0 MB/s"},
		{limitBandwidth, 2e5, 8, 0, 0.2, 0.2, "PUTs of 244 KiB"},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := sim.New(sim.Options{})
			slots := make(chan struct{}, c.parallel)
			store.SetHook(func(_ context.Context, op, _ string) error {
				if op == "put" {
					slots <- struct{}{}
					time.Sleep(c.put)
					<-slots
				}
				return nil
			})
			r := ingestRun(store)
			r.settings.Upload.Bandwidth = c.bandwidth
			in, err := r.measureIngest(t.Context())
			if err != nil || math.Abs(in.OneConnection-c.one) > 0.001 || math.Abs(in.MBPerSec-c.all) > 0.001 || in.LimitedBy != c.limit {
				t.Fatalf("%s: %+v, %v", c.limit, in, err)
			}
			var out strings.Builder
			if err := (Report{Ingest: in}).Print(&out); err != nil || !strings.Contains(out.String(), c.text) {
				t.Errorf("%v:\n%s", err, &out)
			}
			if err := deletePrefix(t.Context(), store, r.settings.Store.Prefix); err != nil || len(store.Keys()) > 0 {
				t.Errorf("%v remain: %v", store.Keys(), err)
			}
		})
	}
}

func TestFailedIngestHasNoFigure(t *testing.T) {
	store := sim.New(sim.Options{})
	store.SetHook(func(context.Context, string, string) error { return objstore.ErrAuth })
	if in, err := ingestRun(store).measureIngest(t.Context()); in != nil || !errors.Is(err, objstore.ErrAuth) {
		t.Errorf("%+v, %v", in, err)
	}
}
