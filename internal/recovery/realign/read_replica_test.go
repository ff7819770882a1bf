package realign

import (
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
)

func TestReadReplicaIsRefused(t *testing.T) {
	client, err := Connect(fakekafka.StartReadReplica(t, "cluster"), "")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if _, err := client.describe(t.Context(), anyBroker, ""); !errors.Is(err, kafkaclient.ErrReadReplica) {
		t.Errorf("got %v", err)
	}
}
