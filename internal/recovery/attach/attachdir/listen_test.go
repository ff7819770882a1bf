//go:build system

package attachdir

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/metrics/alert"
)

// listen has the mount serve requests until the test ends. It refuses the source prefix "other".
func (b *broker) listen() attachplan.Mailbox {
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	b.t.Cleanup(running.Wait)
	b.t.Cleanup(cancel)
	o := ListenOptions{Polls: bucket.Plain(b.store), Enabled: func() bool { return true }, CheckSource: func(s attachplan.Source) error {
		return map[string]error{"other": errors.New("not this source")}[s.Prefix]
	}}
	running.Go(func() { b.mount.Listen(ctx, o) })
	synctest.Wait()
	return attachplan.Mailbox{Store: bucket.Plain(b.store), Prefix: b.prefix, Cluster: b.cluster}
}

func nextPoll() {
	time.Sleep(attachplan.PollInterval)
	synctest.Wait()
}

// exchange posts a request, and returns the response after the mount's next poll, or nil.
func exchange(t *testing.T, box attachplan.Mailbox, r attachplan.Request) *attachplan.Response {
	t.Helper()
	r.ID = attachplan.NewID()
	if r.Written.IsZero() {
		r.Written = time.Now()
	}
	must(t, box.Post(t.Context(), &r))
	nextPoll()
	return responseTo(t, box, r.ID)
}

func responseTo(t *testing.T, box attachplan.Mailbox, id string) *attachplan.Response {
	t.Helper()
	objects, err := box.ListResponses(t.Context(), id)
	must(t, err)
	if len(objects) == 0 {
		return nil
	}
	response, err := box.Response(t.Context(), objects[0])
	must(t, err)
	return response
}

func shareOf(node int32, logDir string, partitions ...string) []attachplan.Share {
	return []attachplan.Share{{Address: attachplan.AddressOf(node, logDir), Partitions: partitions}}
}

func TestListenPreparesAndDiscards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, plan := twoTopics(t, "")
		box := b.listen()
		for _, others := range [][]attachplan.Share{shareOf(2, "", "new-0"), shareOf(1, "/another", "new-0")} {
			if r := exchange(t, box, attachplan.Request{Plan: plan, Shares: others}); r != nil || b.has("new-0") {
				t.Errorf("the share of another mount: %+v", r)
			}
		}
		r := exchange(t, box, attachplan.Request{Plan: plan, Shares: shareOf(1, b.dir, "new-0")})
		if r == nil || !r.Finished || r.Error != "" || r.Node != 1 || r.LogDir != b.dir || r.Done == 0 || r.Done != r.Total {
			t.Fatalf("got %+v", r)
		}
		b.wantConfirmed(plan, "new-0")
		if r = exchange(t, box, attachplan.Request{}); r != nil {
			t.Errorf("a reservation has got %+v", r)
		}
		must(t, box.Clear(t.Context()))
		nextPoll()
		b.wantConfirmed(plan, "new-0")

		if r = exchange(t, box, attachplan.Request{Discard: plan.ID}); r == nil || !r.Finished || r.Error != "" || b.has("new-0") {
			t.Errorf("got %+v", r)
		}
		b.wantConfirmed(plan)
		time.Sleep(attachplan.RequestLifetime)
		nextPoll()
		if left := keys(b.store, bucket.MailboxesDir); len(left) > 0 {
			t.Errorf("an expired request has left %v", left)
		}
	})
}

func TestListenWithEncryption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, plan := twoTopics(t, "")
		b.ring = newRing(t)
		box := b.start().listen()
		request := attachplan.Request{ID: attachplan.NewID(), Written: time.Now(), Plan: plan, Shares: shareOf(1, "", "new-0")}
		must(t, box.Post(t.Context(), &request))
		nextPoll()
		box.Store = b.keyed()
		if r := responseTo(t, box, request.ID); r == nil || !strings.Contains(r.Error, "has the store key") || b.has("new-0") {
			t.Errorf("without the key: %+v", r)
		}
		if r := exchange(t, box, request); r == nil || r.Error != "" || !b.has("new-0") {
			t.Errorf("with the key: %+v", r)
		}
	})
}

func TestListenRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, plan := twoTopics(t, "")
		box := b.listen()
		share := shareOf(1, "", "new-0")
		foreign, invalid, elsewhere := *plan, *plan, *plan
		foreign.Source.Prefix = "other"
		invalid.Topics = []attachplan.Topic{{Name: "../new"}}
		elsewhere.Target.Cluster = "elsewhere"
		for want, request := range map[string]attachplan.Request{
			"not this source":    {Plan: &foreign, Shares: share},
			"valid topic names":  {Plan: &invalid, Shares: share},
			"cluster elsewhere":  {Plan: &elsewhere, Shares: share},
			"no replica of ../x": {Plan: plan, Shares: shareOf(1, "", "../x")},
			"without partitions": {Plan: plan, Shares: shareOf(1, "")},
			"has expired":        {Plan: plan, Shares: share, Written: time.Now().Add(-time.Hour)},
			"correct the clocks": {Plan: plan, Shares: share, Written: time.Now().Add(time.Hour)},
			"internal topics":    {Plan: &attachplan.Plan{Topics: []attachplan.Topic{{Name: "__transaction_state"}}}, Shares: share},
			"Kafka's internal":   {Plan: &attachplan.Plan{Topics: []attachplan.Topic{{Name: "__mirror_state"}}}, Shares: share},
			"either a plan":      {Discard: "../x"},
		} {
			if r := exchange(t, box, request); r == nil || !r.Finished || !strings.Contains(r.Error, want) || b.has("new-0") {
				t.Errorf("want %q, got %+v", want, r)
			}
		}
		id := attachplan.NewID()
		must(t, storetest.ErrOf(b.store.Put(t.Context(), box.Dir()+"/request", objstore.BytesBody([]byte("x")), objstore.PutOptions{Metadata: map[string]string{"request": id}})))
		nextPoll()
		if r := responseTo(t, box, id); r == nil || !strings.Contains(r.Error, "not a valid") {
			t.Errorf("a damaged request: %+v", r)
		}
		if left := keys(b.store, bucket.MailboxesDir); len(left) != 2 {
			t.Errorf("want only the last request and its response, got %v", left)
		}
	})
}

func TestListenCancelsAReplacedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, plan := twoTopics(t, "")
		b.mount.opt.OpenSource = func(ctx context.Context, _ string) (Source, error) {
			<-ctx.Done()
			return Source{}, ctx.Err()
		}
		box := b.listen()
		first := exchange(t, box, attachplan.Request{Plan: plan, Shares: shareOf(1, "", "new-0")})
		nextPoll()
		posted, err := box.Peek(t.Context())
		must(t, err)
		if later := responseTo(t, box, posted.ID); later.Finished || !later.Written.After(first.Written) {
			t.Errorf("%+v was followed by %+v", first, later)
		}
		if r := exchange(t, box, attachplan.Request{Discard: plan.ID}); r == nil || !r.Finished || r.Error != "" {
			t.Errorf("got %+v", r)
		}
		b.wantConfirmed(plan)
	})
}

func TestListenCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := twoTopics(t, "")
		b.listen()
		requests := func() (n int) {
			for _, op := range []string{"head", "get", "list", "put", "delete"} {
				n += b.store.Count(op)
			}
			return n + b.store.Count("head") // the S3 client follows the HEAD of a missing key with a GET
		}
		before := requests()
		time.Sleep(time.Hour)
		synctest.Wait()
		if n := requests() - before; n != 360 {
			t.Errorf("%d requests in an hour", n)
		}
	})
}

// The store's policy is from before the upgrade, and the operator never uses the mailbox.
func TestDeniedMailboxIsNoProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, plan := twoTopics(t, "")
		var logged strings.Builder
		b.mount.opt.Log = alert.Watch(slog.New(slog.NewTextHandler(&logged, nil)))
		var denied atomic.Int32
		b.store.SetHook(func(_ context.Context, _, key string) error {
			if !strings.Contains(key, bucket.MailboxesDir) {
				return nil
			}
			denied.Add(1)
			return objstore.ErrAuth
		})
		box := b.listen()
		time.Sleep(time.Hour)
		synctest.Wait()
		if alerts := alert.Active(b.mount.opt.Log); len(alerts) > 0 || strings.Count(logged.String(), "\n") != 1 || denied.Load() > 121 {
			t.Errorf("%d requests, alerts %v, log %q", denied.Load(), alerts, logged.String())
		}
		b.store.SetHook(nil)
		time.Sleep(2 * attachplan.PollInterval)
		if r := exchange(t, box, attachplan.Request{Discard: plan.ID}); r == nil || !r.Finished {
			t.Errorf("with access: %+v", r)
		}
	})
}

// A mount whose clock is ahead of the store's must not delete the request for all other mounts.
func TestListenIgnoresTheStoresClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, plan := twoTopics(t, "")
		box := b.listen()
		request := &attachplan.Request{ID: attachplan.NewID(), Written: time.Now().Add(-time.Hour), Discard: plan.ID}
		must(t, box.Post(t.Context(), request))
		b.store.Touch(box.Dir()+"/request", request.Written)
		nextPoll()
		if r := responseTo(t, box, request.ID); r == nil || !strings.Contains(r.Error, "correct the clocks") {
			t.Errorf("got %+v", r)
		}
	})
}
