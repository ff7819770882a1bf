package kafkaapi

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/serve/logview"
)

// saveState stores the cluster's state with some topics.
func (w *world) saveState(topics ...clusterstate.Topic) {
	slices.SortFunc(topics, clusterstate.CompareTopics)
	state := &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now(), Topics: topics}
	if err := clusterstate.Write(w.t.Context(), bucket.Plain(w.Bucket), catalogtest.Prefix, w.replica.Name, state); err != nil {
		w.t.Fatal(err)
	}
}

func (c *client) epochEnd(epoch int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	c.t.Helper()
	request := kmsg.NewPtrOffsetForLeaderEpochRequest()
	request.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: c.epoch, LeaderEpoch: epoch}}}}
	return ask[*kmsg.OffsetForLeaderEpochResponse](c, request).Topics[0].Partitions[0]
}

func TestWaitingFetchEndsAtThePoll(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Tail(0, 5)
		w.store()
		c := w.start()
		c.wait = 30 * time.Second

		began := time.Now()
		time.AfterFunc(15*time.Second, func() {
			l.Tail(5, 8)
			w.store()
		})
		records, _ := c.decode(c.fetch(5), 5)
		if took := time.Since(began); len(records) != 3 || took != 2*pollInterval {
			t.Errorf("got %d records after %v", len(records), took)
		}
	})
}

func TestFollowsRetentionPartitionsAndTopics(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Upload(0, 10, 20)
		w.store()
		c := w.start()
		c.wantOffset(earliestOffset, 0)

		// The object vanishes before the next poll. That is no gap.
		time.Sleep(time.Second)
		l.Start = 10
		w.store()
		w.remove(l.Key(l.Markers[0], bucket.LogSuffix))
		c.expect(0, 0, kerr.OffsetOutOfRange)

		w.replica.Log("t-1").Tail(0, 3)
		w.replica.Topic = otherTopicID
		w.replica.Log("u-0").Tail(0, 3)
		w.saveState(clusterstate.Topic{Name: "t", ID: catalogtest.TopicID, Partitions: 3})
		w.publish()

		got := c.fetchAll("t", 20, 0, 0)
		if len(got[1].RecordBatches) == 0 || got[2].ErrorCode != kerr.NotLeaderForPartition.Code {
			t.Errorf("got %+v, want records of the second partition, and an unavailable third one", got)
		}
		if names := c.topicNames(); !slices.Equal(names, []string{"t", "u"}) {
			t.Errorf("got the topics %v", names)
		}
	})
}

// Retention removes one segment after another, faster than the server polls. None of them is lost.
func TestSegmentsExpireInQuickSuccession(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Upload(0, 10, 20, 30)
		w.store()
		c := w.start()
		c.wantOffset(earliestOffset, 0)

		for _, m := range l.Markers[:2] {
			time.Sleep(time.Second)
			start := int64(l.Start)
			l.Start += 10
			w.store()
			w.remove(l.Key(m, bucket.LogSuffix))
			c.expect(start, start, kerr.OffsetOutOfRange)
		}
	})
}

// Without a producer snapshot, the last stable offset needs a whole segment. The log changes several
// times during that download.
func TestReplayOutlastsPolls(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Upload(0, 10)
		w.store()
		segment := l.Key(l.Markers[0], bucket.LogSuffix)
		w.SetHook(func(ctx context.Context, op, key string) error {
			if op == "get" && key == segment {
				select {
				case <-time.After(3 * pollInterval):
				case <-ctx.Done():
				}
			}
			return ctx.Err()
		})
		c := w.start()
		c.committed = true

		for end := uint64(10); end < 13; end++ {
			c.listOffset(latestOffset)
			l.Tail(end, end+1)
			w.publish()
		}
		c.wantOffset(latestOffset, 13)
	})
}

func TestPacksMergedBetweenPolls(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Tail(0, 5, 10, 15)
		packs := w.store()
		c := w.start()
		c.wantOffset(latestOffset, 15)

		time.Sleep(time.Second)
		l.Pieces = [][]byte{bytes.Join(l.Pieces, nil)}
		w.store()
		w.remove(packs...)
		c.expect(0, 15, nil)
	})
}

func TestEndDoesNotMoveBack(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Tail(0, 5, 10)
		w.store()
		c := w.start()
		c.committed = true
		c.expect(0, 10, nil)

		l.Pieces = l.Pieces[:1]
		w.publish()
		c.wantOffset(latestOffset, 10)
		c.expect(0, 5, kerr.NotLeaderForPartition)
		c.committed = false
		c.wantOffset(latestOffset, 10)
		if !strings.Contains(w.log.String(), "offsets 5 to 9 are missing") {
			t.Errorf("the log does not say why clients wait: %s", &w.log)
		}

		l.Tail(5, 12)
		w.publish()
		c.expect(5, 12, nil)
	})
}

func TestElections(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Upload(0, 10).Tail(10, 15, 20)
		w.store()
		c := w.start()
		c.epoch, c.committed = 0, true
		c.expect(0, 20, nil)
		if got := c.epochEnd(0); got.EndOffset != math.MaxInt64 {
			t.Errorf("the newest epoch ends at %+v, so a position beyond the store looks like a truncation", got)
		}
		wantCode(t, "an epoch that only the cluster has", c.epochEnd(1).ErrorCode, kerr.UnknownLeaderEpoch)

		// The new leader lacks the offsets from 15 on, and then writes others. The piece has the same range.
		l.Epochs, l.Pieces = [][2]uint64{{0, 0}, {2, 15}}, l.Pieces[:1]
		w.publish()
		c.expect(20, 20, kerr.FencedLeaderEpoch)
		c.epoch = 3
		c.expect(20, 20, kerr.UnknownLeaderEpoch)

		c.epoch = c.metadata("t").Topics[0].Partitions[0].LeaderEpoch
		for _, epoch := range []int32{0, 1} {
			if got := c.epochEnd(epoch); c.epoch != 2 || got.LeaderEpoch != 0 || got.EndOffset != 15 {
				t.Errorf("in epoch %d, epoch %d ends at %+v", c.epoch, epoch, got)
			}
		}
		c.wantOffset(latestOffset, 15)

		l.Tail(15, 20)
		w.publish()
		if got := c.fetch(15).RecordBatches; !bytes.Equal(got, l.Batches(15, 20)) {
			t.Error("the server has returned replaced records")
		}
		if !strings.Contains(w.log.String(), "unclean election") {
			t.Errorf("the log does not mention the election: %s", &w.log)
		}
	})
}

// A client with a pattern subscription asks for all topics, which builds no log.
func TestPatternSubscriberLearnsTheEpoch(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0")
		l.Epochs = [][2]uint64{{3, 0}}
		l.Tail(0, 10, 20)
		w.store()
		c := w.start()
		refresh := func() { c.epoch = c.metadata().Topics[0].Partitions[0].LeaderEpoch }

		refresh()
		c.expect(0, 0, kerr.FencedLeaderEpoch)
		refresh()
		c.expect(0, 20, nil)

		l.Epochs, l.Pieces = append(l.Epochs, [2]uint64{4, 10}), l.Pieces[:1]
		l.Tail(10, 30)
		w.publish()
		c.expect(20, 20, kerr.FencedLeaderEpoch)
	})
}

// A client that kept asking this server for metadata would be fenced by the leader forever.
func TestPeerGivesNoEpochThatItCannotCorrect(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-7").Tail(0, 10)
		w.store()
		w.server.Peers.All = []Address{{"replica", 9092}, {"other", 9092}}

		byLeader := map[int32]int32{}
		for _, p := range w.start().metadata().Topics[0].Partitions {
			byLeader[p.Leader] = p.LeaderEpoch
		}
		if len(byLeader) != 2 || byLeader[0] != 0 || byLeader[1] != -1 {
			t.Errorf("the leaders have the epochs %v", byLeader)
		}
	})
}

func TestRecreatedTopic(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Tail(0, 10)
		w.store()
		c := w.start()
		c.expect(0, 10, nil)

		w.replica.Topic = otherTopicID
		l := w.replica.Log("t-0").Tail(0, 5)
		w.publish()
		c.expect(10, 10, kerr.OffsetOutOfRange)
		c.wantOffset(latestOffset, 5)
		if got := c.fetch(0).RecordBatches; !bytes.Equal(got, l.Batches(0, 5)) {
			t.Error("the server has returned records of the deleted topic")
		}
		if got := c.metadata("t").Topics[0].TopicID; got != topicID(otherTopicID) {
			t.Errorf("got the topic id %x", got)
		}
	})
}

func TestSelection(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		if _, err := w.open(); err == nil {
			t.Error("a store without topics is served")
		}

		ids := map[string]string{"t": catalogtest.TopicID, "gone": otherTopicID, "__remote_log_metadata": "AAAAAAAAAAAAAAAAAAAAAw"}
		for name, id := range ids {
			w.replica.Topic = id
			w.replica.Log(name+"-0").Upload(0, 5)
		}
		w.store()
		w.saveState(
			clusterstate.Topic{Name: "gone", ID: otherTopicID, Partitions: 1, Deleted: time.Now()},
			clusterstate.Topic{Name: "t", ID: catalogtest.TopicID, Partitions: 1, Effective: map[string]string{"cleanup.policy": "delete"}},
		)

		for filter, want := range map[string]string{"": "t", "*": "__remote_log_metadata t", "gone": "gone", "g* t": "t"} {
			w.follow.Topics = strings.Fields(filter)
			if got := strings.Join(w.start().topicNames(), " "); got != want {
				t.Errorf("--topic %q selects %q, want %q", filter, got, want)
			}
		}

		w.follow.Topics = nil
		request := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}}}
		if got := ask[*kmsg.DescribeConfigsResponse](w.start(), request).Resources[0].Configs; len(got) != 1 || *got[0].Value != "delete" {
			t.Errorf("got the settings %+v", got)
		}

		other := w.Replica("b", 1, 0)
		other.Private, other.Topic = true, "AAAAAAAAAAAAAAAAAAAABA"
		other.Files[bucket.MetaFile] = bytes.Replace(other.Files[bucket.MetaFile], []byte("cluster.id=C"), []byte("cluster.id=D"), 1)
		other.Log("t-0").Upload(0, 7)
		other.PutManifests()
		for want, filter := range map[string]config.TopicFilter{"choose one with --cluster": nil, "no topic matches": {"x"}} {
			w.follow.Topics = filter
			if _, err := w.open(); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		w.follow.Topics, w.follow.Cluster = nil, "D"
		w.start().expect(0, 7, nil)
	})
}

func TestRequestsFollowTheDemand(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Upload(0, 10)
		w.store()
		other := w.Replica("b", 2, 0)
		other.Topic = otherTopicID
		busy := other.Log("u-0").Upload(0, 10)
		other.PutManifests()
		c := w.start()
		time.Sleep(time.Second)

		requests := func(during func()) int64 {
			before := w.meter.Requests.Load()
			during()
			synctest.Wait()
			return w.meter.Requests.Load() - before
		}
		const perPoll = 3 // the volumes, and the state of each
		if n := requests(func() { l.Tail(10, 15); w.publish() }); n > perPoll {
			t.Errorf("an idle server has sent %d requests in a poll", n)
		}
		c.wantOffset(latestOffset, 15) // without another poll interval

		if n := requests(func() { time.Sleep(pollInterval); c.fetch(15) }); n > perPoll {
			t.Errorf("a server with a client has sent %d requests in a poll without a change", n)
		}

		busy.Upload(10, 20)
		other.PutManifests()
		time.Sleep(pollInterval)
		c.topicNames()
		if n := requests(func() { c.fetch(15) }); n > 0 {
			t.Errorf("a change of another volume has caused %d requests for the log", n)
		}
	})
}

// A log keeps its catalog in memory, so it must not wait for its next reader to be replaced.
func TestOutdatedLogIsFreedAtThePoll(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.replica.Log("t-0").Tail(0, 10)
		w.store()
		p := must(w.open()).Topics(t.Context()).Named("t").Partition(0)
		read := func() (_ weak.Pointer[logview.View], requests int64) {
			view := must(p.View(t.Context()))
			before := w.meter.Requests.Load()
			must(view.Prepare(t.Context(), logview.Request{}))
			return weak.Make(view), w.meter.Requests.Load() - before
		}
		first, _ := read()

		l.Tail(10, 20)
		w.publish()
		runtime.GC()
		if first.Value() != nil {
			t.Error("the outdated log is still in memory")
		}
		if _, requests := read(); requests > 0 {
			t.Errorf("the next version has sent %d requests for a piece that the first one had", requests)
		}
	})
}

func TestUnchangedLogKeepsNoOldVolumes(t *testing.T) {
	for _, private := range []bool{false, true} {
		inBubble(t, func(t *testing.T, w *world) {
			w.replica.Private = private
			w.replica.Log("t-0").Upload(0, 10).Tail(10, 20)
			w.store()
			p := must(w.open()).Topics(t.Context()).Named("t").Partition(0)
			volume := weak.Make(must(p.View(t.Context())).Log().Running[0])

			w.replica.Backup()
			time.Sleep(pollInterval)
			synctest.Wait()
			runtime.GC()
			if volume.Value() != nil {
				t.Error("the previous catalog's volume is still in memory")
			}
		})
	}
}

func TestPollBesideLargeVolumes(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const volumes = 3
		w.Bucket = catalogtest.New(t)
		w.meter.Store = w.Bucket
		changing := w.Synthesize(catalogtest.Large{Volumes: volumes, Replicas: 3000})
		must(w.open()).Topics(t.Context()) // the polls continue for a while after a client

		time.Sleep(pollInterval + time.Second)
		for _, r := range changing {
			r.Claim(0)
		}
		before := w.meter.Requests.Load()
		time.Sleep(pollInterval)
		synctest.Wait()
		if n := w.meter.Requests.Load() - before; n == 0 || n > 5*volumes {
			t.Errorf("a poll has sent %d requests for %d volumes", n, volumes)
		}
	})
}
