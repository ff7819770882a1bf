package follow

import (
	"log/slog"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/config"
)

// Another cluster's topic is not the successor of a deleted one.
func TestTwoClustersWithOneID(t *testing.T) {
	store := catalog.Options{Store: bucket.Plain(catalogtest.TwoClusters(t)), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
	for _, test := range []struct {
		topics config.TopicFilter
		id     string // of --topic-id, and of the topic that is served
	}{{}, {topics: []string{"t"}}, {id: catalogtest.TopicID}, {id: catalogtest.StagingTopicID}} {
		b, err := Open(t.Context(), Options{
			Catalog: store, Topics: test.topics, TopicIDs: map[string]string{"t": test.id}, Interval: time.Second, Log: slog.New(slog.DiscardHandler),
		})
		var served string
		if err == nil && b.current.topics.Named("t") != nil {
			served = b.current.topics.Named("t").ID
		}
		if served != test.id || (err != nil) != (test.topics != nil) {
			t.Errorf("%+v: serves %q, %v", test, served, err)
		}
	}
}
