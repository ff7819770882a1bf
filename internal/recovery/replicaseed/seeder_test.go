//go:build system

package replicaseed

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

func TestSeeds(t *testing.T) {
	w := newWorld(t)
	w.create("t-0")
	w.wantSeeded()
	w.stop()
	if n := w.inState("planting") + w.inState("intents") + w.inState("tombstones"); n > 0 {
		t.Errorf("%d files are left", n)
	}
}

// compactSource marks the source's stored manifest as that of a compacted log of a given age. The log
// cleaner has since passed its end.
func (w *world) compactSource(age time.Duration) {
	w.source.Compact(age, 1000)
	w.described["t"].policy = "compact,delete"
}

func TestCopies(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(w *world)
		want    reason
	}{
		"a recreated topic": {func(w *world) { w.described["t"].id = otherID }, reasonNotStored},
		"a recreated topic that only the own broker knows": {func(w *world) {
			w.stale = map[string]*topic{"t": moving(1)}
			w.described["t"].id = otherID
		}, reasonNotStored},
		"no producer snapshot": {func(w *world) {
			w.do(os.Remove(w.snapshot()))
			w.source.WriteManifests()
		}, reasonNotStored},
		"a canceled move":   {func(w *world) { w.described["t"].replicas = []int32{other} }, reasonKafka},
		"a deleted topic":   {func(w *world) { delete(w.described, "t") }, reasonKafka},
		"no topic settings": {func(w *world) { w.described["t"].policy = "" }, reasonKafka},
		"no broker":         {func(w *world) { w.fake.Close() }, reasonKafka},
		"a read replica":    {func(w *world) { w.rack = new(kafka.ReadReplicaRack) }, reasonKafka},
		"another cluster": {func(w *world) {
			w.do(os.WriteFile(w.target.Dir+"/meta.properties", []byte("cluster.id=d\nnode.id=1\n"), 0o644))
		}, reasonKafka},
		"Kafka's remote storage": {func(w *world) { w.remoteStorage = true }, reasonNotStored},
		"no leader":              {func(w *world) { w.described["t"].leader = -1 }, reasonNoLeader},
		"an untiered topic":      {func(w *world) { w.keepsLocal.Store("it is off") }, reasonKeptLocal},
		"an old manifest":        {func(w *world) { w.compactSource(13 * time.Hour) }, reasonCompacted},
		"a new cleanup policy":   {func(w *world) { w.described["t"].policy = "compact" }, reasonCompacted},
		"a used-up budget":       {func(w *world) { w.leave(0) }, reasonTimeout},
		"a failing store": {func(w *world) {
			w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrAuth })
		}, reasonError},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.change(func() { c.arrange(w) })
			w.create("t-0")
			w.wantCopied("t-0", c.want)
			unreachable := name == "no broker" || name == "another cluster" || name == "a read replica"
			if failure := w.Status().LastFailure; (failure != nil) != (unreachable || c.want == reasonTimeout || c.want == reasonError) {
				t.Errorf("the last failure is %+v", failure)
			}
		})
	}
}

func TestSeedsACompactedLogFromARecentManifest(t *testing.T) {
	w := newWorld(t)
	w.change(func() { w.compactSource(11 * time.Hour) })
	w.create("t-0")
	w.wantSeeded()
}

// The store responds to no partition's listing until it has those of 24.
func TestManyPartitionsArePreparedTogether(t *testing.T) {
	const partitions = 24
	w := newWorld(t)
	w.change(func() { w.described["t"] = moving(partitions) })
	var listings atomic.Int64
	all := make(chan struct{})
	w.store.SetHook(func(ctx context.Context, op, key string) error {
		if op != "list" || !strings.Contains(key, "/"+replicatest.Group+"/t-") {
			return nil
		}
		if listings.Add(1) == partitions {
			close(all)
		}
		select {
		case <-all:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	w.create("t-0")
	w.wantSeeded()
	if n := listings.Load(); n < partitions {
		t.Errorf("the store has got %d listings", n)
	}
}

func TestOnlyLargePartitionsTakeALargeSlot(t *testing.T) {
	for segments, want := range map[int]int64{smallBuild: 0, smallBuild + 1: 1} {
		w := newWorldWith(t, segments)
		var taken atomic.Int64
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.HasSuffix(key, ".ref") {
				taken.Store(int64(len(w.largeBuilds)))
			}
			return nil
		})
		w.prepareAhead()
		if taken.Load() != want || len(w.largeBuilds) > 0 {
			t.Errorf("%d segments took %d slots, and kept %d", segments, taken.Load(), len(w.largeBuilds))
		}
	}
}

func TestNewTopicIsCheap(t *testing.T) {
	const partitions = 1000
	w := newWorld(t)
	w.change(func() {
		w.described["t"] = moving(partitions)
		w.described["t"].isr = []int32{other, own}
	})
	for i := range partitions {
		w.create(fmt.Sprint("t-", i))
	}
	w.catchUp.check(t.Context())
	w.wantEmpty("t-0")
	w.change(func() {
		if s := w.Status(); w.requests > 3 || w.storeRequests.Load() > 0 || s.Seeded > 0 || len(s.Copied) > 0 {
			t.Errorf("%d metadata requests, %d store requests, and the status %+v", w.requests, w.storeRequests.Load(), s)
		}
	})
}

func TestIgnoredDirectories(t *testing.T) {
	w := newWorld(t)
	for _, name := range []string{"t-0.0123456789abcdef0123456789abcdef-future", "__consumer_offsets-0", "__cluster_metadata-0", "__remote_log_metadata-0", "notes"} {
		w.create(name)
	}
	w.Opening(t.Context(), w.mkdir("t-0"), thread+1) // the next broker finds it at its startup
	w.wantEmpty("t-0")
	w.change(func() {
		if w.requests > 0 {
			t.Errorf("%d metadata requests", w.requests)
		}
	})
}

// A directory that was prepared ahead needs neither the store nor the part of the budget that a
// slow partition can use up.
func TestPreparedAhead(t *testing.T) {
	w := newWorld(t)
	w.prepareAhead()
	w.leave(w.opt.Timeout / 5)
	before := w.storeRequests.Load()
	w.create("t-0")
	w.wantSeeded()
	if n := w.storeRequests.Load() - before; n > 0 {
		t.Errorf("%d store requests", n)
	}
}

func TestUnusedPreparationIsReleased(t *testing.T) {
	w := newWorld(t)
	w.prepareAhead()
	w.expire(time.Now())
	w.wantReleased()
}

func TestPreparationOfARecreatedTopicIsNotUsed(t *testing.T) {
	w := newWorld(t)
	w.prepareAhead()
	w.change(func() { w.described["t"].id = otherID })
	w.create("t-0")
	w.wantCopied("t-0", reasonNotStored)
	w.wantReleased()
}

func TestClientsShareAnOAuthToken(t *testing.T) {
	var tokens atomic.Int64
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		tokens.Add(1)
		fmt.Fprint(w, `{"access_token": "token", "expires_in": 3600}`)
	}))
	defer endpoint.Close()
	const classes = "org.apache.kafka.common.security.oauthbearer."
	properties := "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n" +
		"sasl.login.callback.handler.class=" + classes + "OAuthBearerLoginCallbackHandler\n" +
		"sasl.oauthbearer.token.endpoint.url=" + endpoint.URL + "\n" +
		"sasl.jaas.config=" + classes + `OAuthBearerLoginModule required clientId="id" clientSecret="secret";`
	file := filepath.Join(t.TempDir(), "client.properties")
	w := newWorld(t)
	w.do(os.WriteFile(file, []byte(properties), 0o600))
	w.control(kmsg.SASLHandshake, kmsg.Request.ResponseKind)
	w.control(kmsg.SASLAuthenticate, kmsg.Request.ResponseKind)
	w.kafka.commandConfig = file
	w.catchUp.kafka.commandConfig = file
	w.create("t-0")
	w.wantSeeded()
	w.catchUp.check(t.Context())
	if n := tokens.Load(); n != 1 {
		t.Errorf("%d tokens were requested", n)
	}
}

func TestTieringEndsAfterThePreparation(t *testing.T) {
	for name, end := range map[string]func(*world){
		"for the volume": func(w *world) { w.do(backing.SetTieringOff(w.opt.Volume.Disk.State)) },
		"by a setting":   func(w *world) { w.keepsLocal.Store("it is off") },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.prepareAhead()
			end(w)
			w.create("t-0")
			w.wantCopied("t-0", reasonKeptLocal)
			w.wantReleased()
		})
	}
}

func TestBatchLeavesHalfOfTheFreeSpace(t *testing.T) {
	w := newWorld(t)
	proceed := make(chan struct{})
	w.store.SetHook(func(ctx context.Context, op, key string) error {
		if op == "get" && strings.HasSuffix(key, bucket.SidecarSuffix) {
			select {
			case <-proceed:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	})
	w.change(func() { w.described["u"] = moving(1) })
	w.create("u-0")
	others := 2 * w.opt.Volume.Disk.Reserve.UntilFull()
	used := &w.batches[0].indexBytes
	used.Store(others)
	close(proceed)
	w.create("t-0")
	w.wantCopied("t-0", reasonError)
	w.wantReleased()
	if n := used.Load() - others; n != 0 {
		t.Errorf("the failed preparation still counts with %d bytes", n)
	}
}

// In another PID namespace, all threads of all brokers have the id 0.
func TestUnknownThread(t *testing.T) {
	open := func(after time.Duration) *world {
		w := newWorld(t)
		dir := w.mkdir("t-0")
		created := w.created.Load()
		created.thread = 0
		created.at = time.Now().Add(-after)
		w.Opening(t.Context(), dir, 0)
		return w
	}
	open(0).wantSeeded()
	open(2*openTimeout).wantCopied("t-0", reasonRestart)
}

func TestHungStore(t *testing.T) {
	w := newWorld(t)
	w.hang()
	w.leave(w.opt.Timeout/20 + 100*time.Millisecond)
	w.create("t-0")
	w.wantCopied("t-0", reasonTimeout)
	w.stop()
	if n := w.inState("planting") + w.inState("intents"); n > 0 {
		t.Errorf("%d files are left", n)
	}
}

// A fenced broker asks another one, although it accepts connections itself, and has its own budget.
func TestFencedBrokerWaitsLonger(t *testing.T) {
	w := newWorld(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	w.do(err)
	defer silent.Close()
	w.kafka.bootstrap = silent.Addr().String() + "," + w.kafka.bootstrap
	w.change(func() { w.isFenced = true })
	w.create("t-0")
	w.wantSeeded()
	if len(w.fenced.waits) != 1 || len(w.serving.waits) > 0 {
		t.Errorf("the budget of a serving broker has paid for %v", w.serving.waits)
	}
}

// A broker that has restarted within its session is still listed, and does not respond yet.
func TestQuickRestart(t *testing.T) {
	w := newWorld(t)
	w.change(func() {
		w.isFenced = true
		w.listedFor = 1
	})
	w.create("t-0")
	w.wantSeeded()
}

// A fenced broker does not wait longer if a partition may be offline until it has started.
func TestNeededBrokerDoesNotWaitLonger(t *testing.T) {
	w := newWorld(t)
	w.change(func() {
		w.isFenced = true
		w.described["offline"] = moving(1)
		w.described["offline"].leader = -1
	})
	w.mkdir("offline-0")
	w.hang()
	w.leave(w.opt.Timeout / 20)
	w.create("t-0")
	w.wantCopied("t-0", reasonTimeout)
}

func TestKilledBrokerEndsTheWait(t *testing.T) {
	w := newWorld(t)
	ctx, kill := context.WithCancel(t.Context())
	w.store.SetHook(func(ctx context.Context, _, key string) error {
		if strings.HasSuffix(key, bucket.SidecarSuffix) {
			kill()
			<-ctx.Done()
		}
		return ctx.Err()
	})
	w.Opening(ctx, w.mkdir("t-0"), thread)
	w.wantCopied("t-0", reasonRestart)
	w.wantReleased()
}

// A new replica counts as moving exactly while Kafka says that it lags.
func TestCatchUp(t *testing.T) {
	w := newWorld(t)
	w.create("t-0")
	p, _ := w.target.Table.PartitionOf(replicatest.Partition)
	want := func(when string, moving bool, change func()) {
		t.Helper()
		w.change(change)
		w.catchUp.check(t.Context())
		if p.Moving() != moving {
			t.Errorf("%s: Moving is %v", when, !moving)
		}
	}
	bootstrap := w.catchUp.kafka.bootstrap
	want("while it lags", true, func() {})
	want("without a connection", false, func() {
		w.catchUp.kafka.close()
		w.catchUp.kafka.bootstrap = ""
	})
	want("with a connection again", true, func() { w.catchUp.kafka.bootstrap = bootstrap })
	want("in sync", false, func() { w.described["t"].isr = []int32{other, own} })
	if names := w.catchUp.take(); len(names) > 0 {
		t.Errorf("%v are still followed", names)
	}
}

// cp also creates a directory, and then the leader epoch checkpoint in it.
func TestCopiedDirectoryIsNoNewReplica(t *testing.T) {
	for name, change := range map[string]func(dir string) error{
		"no broker runs": func(dir string) error { return os.Remove(dir + "/" + seed.BrokerLock) },
		"it has a file":  func(dir string) error { return os.WriteFile(dir+"/t-0/partition.metadata", nil, 0o644) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.fake.Close()
			dir := w.mkdir("t-0")
			w.do(change(w.target.Dir))
			w.Opening(t.Context(), dir, thread)
			if s := w.Status(); s.LastFailure != nil || len(s.Copies) > 0 {
				t.Errorf("got %+v", s)
			}
		})
	}
}
