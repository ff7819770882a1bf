//go:build nightly

package recovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestKafkaRefusesInterruptedRestore kills a restore while it claims the volume. It then formats
// the directory and starts Kafka, as a container's entry point does. Kafka must not start, and the
// repeated restore must return every uploaded record.
func TestKafkaRefusesInterruptedRestore(t *testing.T) {
	t.Parallel()
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	var armed atomic.Bool
	f := fixture.NewNode(t, watchedStore(t, func(r *http.Request) (forward bool) {
		if armed.Load() && r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/owner") {
			kill()
			return false
		}
		return true
	}), rig.Options{})
	f.MustUp()
	f.Produce(fixture.FewRecords)
	f.Evict()
	uploaded := uploadedUpTo(f, "orders")
	restore := []string{"restore", "--config", f.Daemon.Config(), "--volume", f.Status().Volume, f.BackingDir}
	f.Must(f.Broker.Stop())
	f.Must(f.Daemon.Stop())
	f.Wipe()

	armed.Store(true)
	if r, err := f.Daemon.Run(ctx, restore...); !errors.Is(err, context.Canceled) {
		t.Fatalf("the restore was not interrupted: %+v, %v", r, err)
	}
	armed.Store(false)
	f.Must(f.Client.Format(f.Ctx, f.Broker))
	logged := f.Broker.Log().Len()
	if err := f.Broker.Start(f.Ctx); err == nil || !strings.Contains(f.Broker.Log().Text()[logged:], "/.tierfs, ") {
		t.Fatalf("the broker's startup on an unfinished restore: %v", err)
	}

	t.Log(restoreUploaded(f, restore...))
	f.MustUp()
	const more = 2400 // the client requires the topic to grow beyond its old end
	f.MustDo("produce", "topic=orders", fmt.Sprint("records=", more), "batch=65536")
	if got := f.MustDo("consume", "topic=orders", "compare=no").Int("records"); got != uploaded+more {
		t.Errorf("the broker serves %d records, and %d were uploaded", got, uploaded)
	}
}

// watchedStore returns an S3 store that receives only the requests for which forward returns true.
func watchedStore(t *testing.T, forward func(*http.Request) bool) rig.Store {
	store, endpoint := fixture.S3Store(t)
	upstream, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(upstream)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !forward(r) {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	store.Settings = strings.ReplaceAll(store.Settings, endpoint, server.URL)
	return store
}
