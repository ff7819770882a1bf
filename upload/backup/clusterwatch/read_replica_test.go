package clusterwatch

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
)

// A state from a read replica would make a stale backup look fresh.
func TestReadReplicaIsRefused(t *testing.T) {
	inWorld(t, func(w *world) {
		w.kafka.ControlKey(kmsg.Metadata.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			w.kafka.KeepControl()
			resp := req.ResponseKind().(*kmsg.MetadataResponse)
			resp.ClusterID = &w.cluster
			resp.Brokers = []kmsg.MetadataResponseBroker{{Host: "127.0.0.1", Port: 1, Rack: new(kafka.ReadReplicaRack)}}
			return resp, nil, true
		})

		saved := w.next()
		if s := w.Status(); saved != nil || s.Cause != CauseSettings || !errors.Is(s.Err, kafkaclient.ErrReadReplica) {
			w.t.Errorf("saved %+v, with the status %+v", saved, s)
		}
	})
}
