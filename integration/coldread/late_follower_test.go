//go:build nightly

package coldread

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// followerTimeout returns the request timeout of followers. The long form has Kafka's default.
func followerTimeout() time.Duration {
	if fixture.Soak() {
		return 30 * time.Second
	}
	return 4500 * time.Millisecond
}

// lookupTimeout returns fetch.timeout, which has the same ratio to followerTimeout as the defaults have.
func lookupTimeout() time.Duration { return followerTimeout() * 2 / 3 }

// TestLateSendsOfAFollower begins an outage while a follower copies evicted data. The follower's other
// partitions share that fetch, so a producer with acks=all waits for as long as the send is late.
func TestLateSendsOfAFollower(t *testing.T) {
	store, p := fixture.FaultyStore(t)
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=off")
	settings := smallChunks + fmt.Sprintf("[fetch]\ntimeout = \"%.0f s\"\n", lookupTimeout().Seconds())
	o := lateOptions(rig.Options{Store: store, Settings: settings, Broker: map[string]string{
		"auto.leader.rebalance.enable": "false",
		"replica.fetch.max.bytes":      fmt.Sprint(unalignedFetch),
		"request.timeout.ms":           fmt.Sprint(followerTimeout().Milliseconds()),
	}})
	c := fixture.NewCluster(t, 2, o)

	// Broker 1 follows over TLS, and broker 2 over plaintext.
	overTLS := maps.Clone(o.Broker)
	overTLS["inter.broker.listener.name"] = "SSL"
	overTLS["ssl.truststore.type"] = "PEM"
	overTLS["ssl.truststore.location"] = c.Nodes[0].Broker.Certificate()
	first := newLateSite(c.Nodes[0], p)
	first.Must(first.Broker.Configure(overTLS))

	// 0.10.0 would halt a Kafka 4.5.
	comparesRelease := !first.haltsOnErrors
	if comparesRelease {
		for _, f := range c.Nodes {
			f.Daemon.SetBinary(fixture.BinaryOfCommit(t, releaseWithoutEAGAIN))
		}
	}
	first.Must(c.Up(c.Ctx))

	for i, leader := range []*lateSite{first, newLateSite(c.Nodes[1], p).over(true)} {
		leader.run(leader.listener(), func(s *lateSite) {
			s.watchBroker()
			r := replicas{cluster: c.In(s.T), leader: int32(1 + i), follower: int32(2 - i)}
			limit := followerTimeout() + lookupTimeout() // one send fails, and then one lookup
			if comparesRelease {
				ofRelease := r.longestWait(s, "release")
				s.T.Logf("with 0.10.0, the producer's longest wait is %v", ofRelease)
				limit = ofRelease + 500*time.Millisecond // an idle follower's fetch waits that long
				s.Daemon.SetBinary(fixture.Binary)
				s.Tierfs("upgrade", s.View())
			}
			longest := r.longestWait(s, "current")
			s.T.Logf("the producer's longest wait is %v; the follower's timeout is %v", longest, followerTimeout())
			cannotEndSend := s.tls && s.haltsOnErrors
			if longest > limit && !cannotEndSend {
				s.T.Errorf("the producer waits for longer than %v", limit)
			}
		})
	}
	for _, f := range c.Nodes {
		newLateSite(f, p).checkAtEnd()
	}
}

// replicas are the ids of two brokers.
type replicas struct {
	cluster          *fixture.Cluster
	leader, follower int32
}

// longestWait returns the longest wait of a producer during an outage of the leader's store. It then
// verifies the follower's copy.
func (r replicas) longestWait(s *lateSite, name string) time.Duration {
	cold := s.javaTopic(name, fmt.Sprint("brokers=", r.leader))
	hot := name + "-hot-" + s.listener()
	s.MustDo("create", "topic="+hot, fmt.Sprintf("brokers=%d,%d", r.leader, r.follower))
	producer := s.newTimedProducer(hot)
	s.evictAndCache(cold)
	r.cluster.AwaitInSync()
	admin, err := kadm.NewOptClient(s.goOptions()...)
	s.Must(err)
	defer admin.Close()

	s.trickle()
	s.startLate(func() {
		var request kadm.AlterPartitionAssignmentsReq
		request.Assign(cold, 0, []int32{r.leader, r.follower})
		assigned, err := admin.AlterPartitionAssignments(s.Ctx, request)
		s.Must(errors.Join(err, assigned.Error()))
	})
	s.silence()
	took := producer.produceFor(outageLength(followerTimeout()), s.restoreStore)

	r.cluster.AwaitInSync()
	s.MustDo("lead", "topic="+cold, fmt.Sprint("broker=", r.follower))
	s.requireAllRecords(s.startConsumers(cold, unalignedFetch))
	return took.longest()
}
