package clusterwatch

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
)

// The topic orders has two replicas at first. Kafka then reports others for both its partitions.
func TestReplicationFactor(t *testing.T) {
	for name, c := range map[string]struct {
		replicas, removing []int32
		listError          int16
		intent             string
		want               int16
	}{
		"raised":             {replicas: []int32{0, 1, 2}, want: 3},
		"lowered":            {replicas: []int32{0}, want: 1},
		"moving":             {replicas: []int32{2, 3, 0, 1}, removing: []int32{0, 1}, want: 2},
		"moving and raised":  {replicas: []int32{2, 3, 4, 0, 1}, removing: []int32{0, 1}, want: 3},
		"no controller":      {replicas: []int32{2, 3, 0, 1}, listError: kerr.UnknownServerError.Code, want: 2},
		"no permission":      {replicas: []int32{0, 1, 2}, listError: kerr.ClusterAuthorizationFailed.Code, want: 3},
		"removed replica":    {replicas: []int32{0}, intent: "valid", want: 2},
		"spare replica":      {replicas: []int32{0, 1, 2}, intent: "valid", want: 2},
		"another assignment": {replicas: []int32{0, 1, 4}, intent: "valid", want: 3},
		"damaged intent":     {replicas: []int32{0, 1, 2}, intent: "damaged", want: 3},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.next()
				w.reassign(c.replicas, c.removing, c.listError)

				journal := bucket.RealignJournal{Store: bucket.Plain(w.store), Cluster: "c"}
				in := bucket.RealignIntent{
					Topic: "orders", TopicID: kafka.FormatID(w.kafka.TopicInfo("orders").TopicID),
					Replicas: []int32{0, 1}, Replace: []int32{1}, Spare: new(int32(2)),
				}
				if c.intent == "damaged" {
					in.Replicas = nil
				}
				for ; c.intent != "" && in.Partition < 2; in.Partition++ {
					w.do(journal.Put(w.t.Context(), in))
				}

				for range 2 {
					if got := w.next().TopicNamed("orders").Replicas; got != c.want {
						w.t.Errorf("the saved replication factor is %d; want %d", got, c.want)
					}
				}
			})
		})
	}
}

// reassign makes Kafka report these replicas for the partitions of orders.
func (w *world) reassign(replicas, removing []int32, listError int16) {
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(w.t.Context(), w.producer)
	w.do(err)
	moves := kmsg.ListPartitionReassignmentsResponseTopic{Topic: "orders"}
	for i, p := range metadata.Topics[0].Partitions {
		metadata.Topics[0].Partitions[i].Replicas = replicas
		if removing != nil {
			moves.Partitions = append(moves.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{
				Partition: p.Partition, Replicas: replicas, RemovingReplicas: removing,
			})
		}
	}

	w.kafka.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		w.kafka.KeepControl()
		resp := *metadata
		resp.Version = req.GetVersion()
		return &resp, nil, true
	})
	w.kafka.ControlKey(kmsg.ListPartitionReassignments.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		w.kafka.KeepControl()
		resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
		resp.ErrorCode = listError
		resp.Topics = append(resp.Topics, moves)
		return resp, nil, true
	})
}
