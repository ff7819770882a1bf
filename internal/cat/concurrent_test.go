package cat

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// Another cluster's topic is not the successor of a deleted one.
func TestTwoClustersWithOneID(t *testing.T) {
	b := catalogtest.TwoClusters(t)
	if _, err := writeTopic(t.Context(), io.Discard, options(b, Options{})); !strings.Contains(fmt.Sprint(err), "2 topics named t") {
		t.Errorf("got %v", err)
	}
	expect(t, b, Options{TopicID: catalogtest.TopicID}, 0, 10, "")
	expect(t, b, Options{TopicID: catalogtest.StagingTopicID}, 0, 3, "")
}

// The other cluster's newer points must not hide that the store lacks records.
func TestCompletenessOfTwoClusters(t *testing.T) {
	b := catalogtest.TwoClusters(t)
	topics := []clusterstate.Topic{{Name: "t", ID: catalogtest.TopicID, Partitions: 1}}
	for _, ago := range []time.Duration{time.Hour, 90 * time.Second} {
		state := &clusterstate.State{Cluster: catalogtest.Cluster, Captured: time.Now().Add(-ago), Topics: topics}
		p := &clusterstate.Point{State: state, Ended: state.Captured, Logs: map[string][]clusterstate.Log{catalogtest.TopicID: {{End: 20}}}}
		if err := clusterstate.WritePoint(t.Context(), bucket.Plain(b), catalogtest.Prefix, "production", p); err != nil {
			t.Fatal(err)
		}
	}
	expect(t, b, Options{TopicID: catalogtest.TopicID}, 0, 10, "Kafka had committed up to 20")
}
