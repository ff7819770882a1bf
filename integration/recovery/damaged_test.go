//go:build ci

package recovery

import (
	"os"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// TestDamageOfEvictedSegments truncates and overwrites evicted segments under a running broker. The
// store keeps every record, and `tierfs evict` repairs the segments.
func TestDamageOfEvictedSegments(t *testing.T) {
	t.Parallel()
	s := startDamagedSite(t)
	s.run("the status has an error", damagedSite.awaitDamageReported)
	s.run("the store has all records", func(s damagedSite) {
		s.awaitGracePeriod()
		s.checkCat("--at", s.before)
		s.checkCat()
	})
	s.run("evict repairs", func(s damagedSite) {
		s.readDamage()
		s.awaitDamageReported()

		// The comparison of the batches reads the objects, but it bypasses the cache.
		before := s.Fetched()
		s.T.Log(s.Tierfs("evict", s.View()))
		if n := s.Fetched() - before; n > 0 {
			s.T.Errorf("the repair has fetched %.0f bytes into the cache", n)
		}

		for name, topic := range s.topics {
			if n := s.Matches(name, topic.ledger); n != damagedTopicRecords {
				s.T.Errorf("Kafka serves %d records of %s", n, name)
			}
		}
		if problems := s.Problems(); len(problems) > 0 {
			s.T.Errorf("after the repair, the status has %+v", problems)
		}
	})
}

// readDamage has the broker read the damaged segments, and fills the mount's page cache with them.
func (s damagedSite) readDamage() {
	// Later versions of Fetch need the topic's id.
	client, err := kgo.NewClient(append(s.Options, kgo.MaxVersions(kversion.V2_8_0()), kgo.RequestRetries(0))...)
	s.Must(err)
	defer client.Close()

	for name, topic := range s.topics {
		for _, base := range topic.damaged {
			partition := kmsg.NewFetchRequestTopicPartition()
			partition.FetchOffset, partition.PartitionMaxBytes = base, 1<<20
			request := kmsg.NewPtrFetchRequest()
			request.Topics = []kmsg.FetchRequestTopic{{Topic: name, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
			// Kafka may respond with the damaged bytes or with an error, or close the connection.
			_, err := request.RequestWith(s.Ctx, client.SeedBrokers()[0])
			s.T.Logf("fetch of %s at offset %d: %v", name, base, err)

			_, err = os.ReadFile(s.segmentPath(name, base))
			s.Must(err)
		}
	}
}
