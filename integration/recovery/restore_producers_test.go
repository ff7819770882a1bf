//go:build nightly

package recovery

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// TestRestoreWithAMillionProducers gives a partition a million producer ids. After a restore, Kafka has
// all of them, and recognizes a repeated batch from before and from within the last uploaded segment.
func TestRestoreWithAMillionProducers(t *testing.T) {
	// Kafka 4.4 cannot load a snapshot with more ids. The test sends as three of them.
	const topic, ids, early, late = "ids", 1_000_000, 5_000_000, 5_000_001
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{Connect: true, Broker: map[string]string{"log.segment.bytes": "1048576"}})
	f.MustUp()
	f.MustDo("create", "topic="+topic, "partitions=1")
	// Two such batches do not fit into a segment, so each one rolls the log.
	sendAs(f, topic, early)

	// A request has one batch for a partition, so a million producers would take many minutes.
	f.Must(f.Broker.Stop())
	addProducers(f, newestSnapshot(f, topic), ids-3)
	f.Must(f.Broker.Start(f.Ctx))
	sendAs(f, topic, late+1)
	sendAs(f, topic, late)
	sendAs(f, topic, late+2) // in the active segment, which is lost
	f.Evict()

	restore := []string{"restore", "--config", f.Daemon.Config(), "--volume", f.Status().Volume, "--take-ownership", f.BackingDir}
	f.Must(f.Broker.Kill())
	f.Must(f.Daemon.Stop())
	f.Wipe()
	if report := restoreUploaded(f, restore...); !strings.Contains(report, "Kafka rebuilds it from the previous snapshot") {
		t.Errorf("the restore prints %s", report)
	}
	f.MustUp()

	for producer, want := range map[int64]int64{early: 0, late: 2} {
		if got := sendAs(f, topic, producer); got != want {
			t.Errorf("the repeated batch of producer %d is at offset %d, want %d", producer, got, want)
		}
	}
	f.Must(f.Broker.Stop())
	snapshot, err := os.ReadFile(newestSnapshot(f, topic))
	f.Must(err)
	if got := binary.BigEndian.Uint32(snapshot[6:]); got != ids {
		t.Errorf("Kafka has %d producers, want %d", got, ids)
	}
}

// sendAs sends the first batch of a producer, and returns the offset that Kafka gives it.
func sendAs(f *fixture.Node, topic string, producer int64) (offset int64) {
	f.T.Helper()
	batch := segmenttest.KafkaBatch(0, time.Now(), [][]byte{make([]byte, 600<<10)})
	binary.BigEndian.PutUint64(batch[43:], uint64(producer))
	clear(batch[51:57]) // the producer's epoch and the first sequence number
	segmenttest.KafkaSeal(batch)

	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(f.Bootstrap(), ",")...), kgo.MaxVersions(byTopicName()))
	f.Must(err)
	defer client.Close()
	request := kmsg.NewPtrProduceRequest()
	request.Acks, request.TimeoutMillis = -1, 60_000
	request.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	f.Eventually("the partition has a leader", func() (bool, error) {
		response, err := request.RequestWith(f.Ctx, client.SeedBrokers()[0])
		if err != nil {
			return false, err
		}
		result := response.Topics[0].Partitions[0]
		offset = result.BaseOffset
		if err := kerr.ErrorForCode(result.ErrorCode); !kerr.IsRetriable(err) {
			return err == nil, err
		}
		return false, nil
	})
	return offset
}

// byTopicName returns versions in which a produce request names its topic.
func byTopicName() *kversion.Versions {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Produce.Int16(), 9)
	return versions
}

func newestSnapshot(f *fixture.Node, topic string) string {
	all, err := filepath.Glob(filepath.Join(f.View(), topic+"-0", "*.snapshot"))
	f.Must(err)
	return slices.Max(all)
}

// addProducers adds copies of a snapshot's first entry, with the producer ids from 0 on.
func addProducers(f *fixture.Node, file string, ids int) {
	const headerSize, entrySize = 10, 46
	snapshot, err := os.ReadFile(file)
	f.Must(err)
	for id := range ids {
		snapshot = binary.BigEndian.AppendUint64(snapshot, uint64(id))
		snapshot = append(snapshot, snapshot[headerSize+8:headerSize+entrySize]...)
	}
	binary.BigEndian.PutUint32(snapshot[6:], uint32((len(snapshot)-headerSize)/entrySize))
	binary.BigEndian.PutUint32(snapshot[2:], crc32.Checksum(snapshot[6:], crc32.MakeTable(crc32.Castagnoli)))
	f.Must(os.WriteFile(file, snapshot, 0o644))
}
