package clusterwatch

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

func TestSavesChangesAndRefreshes(t *testing.T) {
	inWorld(t, func(w *world) {
		var published *clusterstate.State
		w.Subscribe(func(s *clusterstate.State) { published = s })
		first := w.next()
		w.checkOrders(first, kafka.FormatID(w.kafka.TopicInfo("orders").TopicID), false)
		if s := w.Status(); len(first.Topics) != 1 || first.Failures != nil || published != w.Latest() || s.Err != nil || s.Groups != 1 || s.Saved.IsZero() {
			w.t.Errorf("state %+v, status %+v", first, s)
		}
		w.restart()
		for range clusterstate.RefreshIntervals - 1 {
			w.next()
		}
		if puts := w.statePuts; puts != 1 || !w.next().Captured.After(first.Captured) {
			w.t.Errorf("%d PUTs of an unchanged state, or no refresh", puts)
		}
		w.commit("billing", "orders", 8)
		w.round(w.t.Context())
		if w.statePuts != 2 {
			w.t.Error("two PUTs in one interval")
		}
		if s := w.next(); s.Groups[0].Offsets[0].Offset != 8 || w.kafka.TopicInfo("stray") != nil {
			w.t.Errorf("groups %+v, or the watcher has created a topic", s.Groups)
		}
	})
}

// Encryption replaces the plain state once, and a watcher without the key leaves it alone.
func TestEncryptedState(t *testing.T) {
	inWorld(t, func(w *world) {
		rounds := func(wantPuts int) {
			for range 2 {
				time.Sleep(interval)
				w.round(w.t.Context())
			}
			if puts := w.statePuts; puts != wantPuts {
				w.t.Errorf("%d PUTs, want %d", puts, wantPuts)
			}
		}
		rounds(1)
		key, err := codec.NewKey()
		w.do(err)
		w.opt.Backup.Store = bucket.New(w.store, codec.StaticKeys{key})
		rounds(2)
		w.restart()
		w.commit("billing", "orders", 8)
		rounds(2)
		if _, err := clusterstate.Read(w.t.Context(), bucket.Plain(w.store), "", "v"); !errors.Is(err, codec.ErrKey) {
			w.t.Errorf("without the key: %v", err)
		}
	})
}

// A topic is deleted, and perhaps created again, just before each kind of request of a capture.
func TestDeletionDuringCapture(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.DescribeConfigs, kmsg.ListGroups, kmsg.OffsetFetch, kmsg.DescribeClientQuotas} {
		for _, reuse := range []bool{false, true} {
			t.Run(fmt.Sprint(key.Name(), "/", reuse), func(t *testing.T) {
				inWorld(t, func(w *world) {
					id := w.next().Topics[0].ID
					reached, proceed, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
					arrive := sync.OnceFunc(func() { close(reached) })
					w.kafka.ControlKey(key.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
						w.kafka.DropControl()
						w.kafka.SleepControl(func() { arrive(); <-proceed })
						return nil, nil, false
					})
					go func() { defer close(done); w.round(w.t.Context()) }()
					<-reached
					w.do(w.kafka.DeleteTopic("orders"))
					if reuse {
						w.create("orders", "2000")
					}
					close(proceed)
					<-done
					w.checkOrders(w.Latest(), id, true)
				})
			})
		}
	}
}

// The coordinator drops the offsets before the broker that lists the topics knows of the deletion.
func TestOffsetsVanishFirst(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		inWorld(t, func(w *world) {
			id := w.next().Topics[0].ID
			_, err := w.admin.DeleteGroup(w.t.Context(), "billing")
			w.do(err)
			w.checkOrders(w.next(), id, false)
			w.restart()
			if deleted {
				w.do(w.kafka.DeleteTopic("orders"))
				w.checkOrders(w.next(), id, true)
			} else if s := w.next(); s.Groups != nil {
				w.t.Errorf("a deleted group stays: %+v", s.Groups)
			}
		})
	}
}

func TestDeletedTopicExpires(t *testing.T) {
	inWorld(t, func(w *world) {
		id := w.next().Topics[0].ID
		w.do(w.kafka.DeleteTopic("orders"))
		_, err := w.admin.DeleteACLs(w.t.Context(), ordersACL())
		w.do(err)
		w.create("orders", "2000")
		w.commit("billing", "orders", 1)
		for range 2 {
			w.restart()
			w.checkOrders(w.next(), id, true)
			time.Sleep(keepDeleted / 2)
		}
		if s := w.next(); len(s.Topics) != 1 || s.Topic(id) != nil || len(s.Groups[0].Offsets) != 1 || s.ACLs != nil {
			w.t.Errorf("got %+v", s)
		}
	})
}

func TestPartialFailures(t *testing.T) {
	for _, c := range []struct {
		part clusterstate.Part
		key  kmsg.Key
		err  *kerr.Error
	}{
		{clusterstate.PartTopics, kmsg.Metadata, kerr.TopicAuthorizationFailed},
		{clusterstate.PartConfigs, kmsg.DescribeConfigs, kerr.TopicAuthorizationFailed},
		{clusterstate.PartGroups, kmsg.ListGroups, kerr.CoordinatorLoadInProgress},
		{clusterstate.PartGroups, kmsg.FindCoordinator, kerr.CoordinatorNotAvailable},
		{clusterstate.PartGroups, kmsg.OffsetFetch, kerr.GroupAuthorizationFailed},
		{clusterstate.PartACLs, kmsg.DescribeACLs, kerr.ClusterAuthorizationFailed},
		{clusterstate.PartACLs, kmsg.DescribeACLs, kerr.SecurityDisabled},
		{clusterstate.PartQuotas, kmsg.DescribeClientQuotas, kerr.ClusterAuthorizationFailed},
	} {
		t.Run(c.key.Name()+"/"+c.err.Message, func(t *testing.T) {
			inWorld(t, func(w *world) {
				first := w.next()
				fault := w.kafka.Fault(kfake.Fault{Keys: []kmsg.Key{c.key}, Err: c.err, Count: -1})
				for range 3 {
					w.restart()
					s := w.next()
					w.checkOrders(s, first.Topics[0].ID, false)
					if f := s.Failure(c.part); f == nil || !f.Complete.Equal(first.Captured) || !strings.Contains(f.Error, c.err.Message) {
						w.t.Errorf("failures: %+v", s.Failures)
					}
				}
				if s := w.Status(); (s.Cause == CauseIncomplete) == (c.err == kerr.SecurityDisabled) || w.statePuts != 2 {
					w.t.Errorf("status %+v after %d PUTs", s, w.statePuts)
				}
				fault.Remove()
				if w.next().Failures != nil || w.Status().Err != nil {
					w.t.Errorf("after the fault: %+v", w.Status())
				}
			})
		})
	}
}

func TestOtherCluster(t *testing.T) {
	inWorld(t, func(w *world) {
		for cluster, want := range map[string]Cause{"": CauseConnection, "other": CauseSettings} {
			w.cluster = cluster
			if w.next() != nil || w.Latest() != nil || w.Status().Cause != want {
				w.t.Errorf("cluster %q: %+v", cluster, w.Status())
			}
		}
	})
}

// After a disaster, a new cluster may use the volume's name before the old topics are attached.
func TestKeepsEarlierCluster(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(clusterstate.Write(w.t.Context(), bucket.Plain(w.store), "", "v", &clusterstate.State{Cluster: "lost", Topics: []clusterstate.Topic{{ID: "x"}}}))
		if s := w.next(); s.Cluster != "c" || s.Topic("x") != nil {
			w.t.Errorf("got %+v", s)
		}
		if s, err := clusterstate.Load(w.t.Context(), bucket.Plain(w.store), "", []string{"v"}, "lost"); err != nil || s.Topic("x") == nil {
			w.t.Errorf("got %+v, %v", s, err)
		}
	})
}

// A new cluster may also have the id of the lost one. The lost cluster's state outlasts
// backup.keep_deleted, and any number of attempts to set up the new cluster.
func TestKeepsEarlierClusterWithTheSameID(t *testing.T) {
	for name, lose := range map[string]func(*clusterstate.State){
		"the volume was formatted":       func(s *clusterstate.State) { s.Directory = "lost" },
		"the controllers were formatted": func(s *clusterstate.State) { s.OffsetsTopic = "lost" },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				lost := w.next()
				lose(lost)
				w.do(clusterstate.Write(t.Context(), bucket.Plain(w.store), "", "v", lost))
				w.do(w.kafka.DeleteTopic("orders"))
				_, err := w.admin.DeleteACLs(w.t.Context(), ordersACL())
				w.do(err)
				for range maxEarlier + 2 {
					w.restart()
					w.next()
					time.Sleep(keepDeleted)
					w.directory += "x"
				}
				w.create("orders", "2000")
				w.next()
				s, err := clusterstate.Load(w.t.Context(), bucket.Plain(w.store), "", []string{"v"}, "c")
				w.do(err)
				if len(s.Topics) != 1 || s.ACLs != nil || len(s.Earlier) != 1 {
					w.t.Fatalf("got %+v", s)
				}
				w.checkOrders(s.Earlier[0], lost.Topics[0].ID, false)
			})
		})
	}
}

// A new disk in the same cluster continues the volume's state.
func TestNewDirectoryInTheSameCluster(t *testing.T) {
	inWorld(t, func(w *world) {
		w.next()
		w.directory = "new"
		if s := w.next(); s.Earlier != nil || s.Directory != "new" {
			w.t.Errorf("got %+v", s)
		}
	})
}

// franz-go leaves a topic's name empty, and sets an error, if it cannot resolve the topic's id.
func TestUnresolvedTopicID(t *testing.T) {
	listed := [16]byte{1}
	l := listing{topics: map[string]clusterstate.Topic{"orders": {ID: kafka.FormatID(listed)}}, names: map[string]string{kafka.FormatID(listed): "orders"}}
	for _, id := range [][16]byte{listed, {2}} {
		_, err := offsetsOf(kmsg.OffsetFetchResponseGroup{Topics: []kmsg.OffsetFetchResponseGroupTopic{{
			TopicID: id, Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: 7, ErrorCode: kerr.UnknownTopicID.Code}},
		}}}, l)
		if errors.Is(err, kerr.UnknownTopicID) != (id == listed) {
			t.Errorf("topic %x: %v", id, err)
		}
	}
}

// While the watcher cannot or must not use the store, it publishes states but writes nothing.
func TestStoreUnusable(t *testing.T) {
	for name, set := range map[string]func(w *world, on bool){
		"suspended": func(w *world, on bool) { w.suspended = on },
		"not owner": func(w *world, on bool) { w.notOwner = map[bool]error{true: errors.New("not the owner")}[on] },
		"unreadable": func(w *world, on bool) {
			w.store.SetHook(func(_ context.Context, op, _ string) error {
				return map[bool]error{true: objstore.ErrTransient}[on && op != "put"]
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				id := w.next().Topics[0].ID
				w.do(w.kafka.DeleteTopic("orders"))
				w.create("new", "1")
				w.restart()
				set(w, true)
				w.next()
				if w.statePuts != 1 || w.Latest().TopicNamed("new") == nil {
					w.t.Errorf("%d PUTs, latest %+v", w.statePuts, w.Latest())
				}
				set(w, false)
				w.checkOrders(w.next(), id, true)
			})
		})
	}
}

func TestWithoutBackup(t *testing.T) {
	inWorld(t, func(w *world) {
		w.opt.Backup = nil
		others := w.kafka.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListGroups, kmsg.DescribeACLs, kmsg.DescribeClientQuotas}, Count: -1})
		if w.next() != nil || w.Latest().TopicNamed("orders").Configs["retention.ms"] != "1000" || others.Hits() > 0 || w.store.Count("head") > 0 {
			w.t.Errorf("got %+v", w.Latest())
		}
	})
}

func TestBrokerDown(t *testing.T) {
	inWorld(t, func(w *world) {
		first := w.next()
		var dials atomic.Int64
		var up atomic.Bool
		w.client = append(w.client, kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			if up.Load() {
				return w.network.DialContext(ctx, network, address)
			}
			return nil, fmt.Errorf("attempt %d fails", dials.Add(1))
		}))
		ctx, cancel := context.WithCancel(w.t.Context())
		done := make(chan struct{})
		go func() { defer close(done); w.Run(ctx) }()
		time.Sleep(time.Hour)
		if s := w.Status(); s.Cause != CauseConnection || !s.Captured.Equal(first.Captured) || time.Since(s.Since) < 58*time.Minute {
			w.t.Errorf("status: %+v", s)
		}
		up.Store(true)
		time.Sleep(interval)
		cancel()
		<-done
		if lines := strings.Count(w.log.String(), "\n"); lines > 10 || w.Status().Err != nil || w.statePuts != 2 {
			w.t.Errorf("status %+v, %d PUTs, log:\n%s", w.Status(), w.statePuts, &w.log)
		}
	})
}

func TestOmitsSensitiveSettings(t *testing.T) {
	c := configsOf([]kmsg.DescribeConfigsResponseResourceConfig{
		{Name: "password", Value: new("x"), IsSensitive: true, Source: kmsg.ConfigSourceDynamicTopicConfig}, {Name: "null"},
	})
	if len(c.explicit)+len(c.effective) > 0 {
		t.Errorf("got %+v", c)
	}
}

// Through random changes, failures and restarts, each topic has the offset that the last successful
// request for it returned.
func TestRandomScenarios(t *testing.T) {
	for seed := range uint64(5) {
		inWorld(t, func(w *world) {
			random := rand.New(rand.NewPCG(seed, 0))
			current := func() string { return kafka.FormatID(w.kafka.TopicInfo("orders").TopicID) }
			committed, want := int64(7), map[string]int64{}
			for step := range int64(25) {
				switch random.IntN(4) {
				case 0:
					w.do(w.kafka.DeleteTopic("orders"))
					w.create("orders", "1000")
					fallthrough
				case 1:
					committed = 100 + step
					w.commit("billing", "orders", committed)
				case 2:
					w.restart()
				}
				faults := []kfake.Fault{{Keys: []kmsg.Key{kmsg.OffsetFetch}, Err: kerr.GroupAuthorizationFailed, Count: -1}}
				if random.IntN(3) > 0 {
					faults, want[current()] = nil, committed
				}
				fault := w.kafka.Fault(faults...)
				s := w.next()
				fault.Remove()
				for id, offset := range want {
					if g := s.TopicGroups(id); len(g) != 1 || g[0].Offsets[0].Offset != offset || s.Topic(id).Deleted.IsZero() != (id == current()) {
						w.t.Fatalf("seed %d, step %d: topic %s lacks offset %d: %+v", seed, step, id, offset, s)
					}
				}
			}
		})
	}
}
