package topicreport_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/marker"
)

// Each object counts once, for the topic that has stored it.
func TestStoredBytes(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	source := r.Log("orders-0").Upload(0, 10, 20, 30).Tail(30, 40, 50)
	all := sizeOf(source.Markers)
	b.Replica("b", 2, 0).Log("orders-0").Upload(0, 10, 20, 30)

	r.Topic = "copy"
	r.Log("attached-0").Attach(source, 1)
	source.Remove(10, time.Minute)

	r.Topic = "old"
	deleted := sizeOf(r.Log("carts-0").Upload(0, 7).Markers)
	r.FinalManifest("carts-0", marker.NewIncarnation(), false)
	r.Topic = "new"
	recreated := sizeOf(r.Log("carts-0").Upload(0, 3).Markers)

	r.Topic = "views"
	r.Log("views-0").Tail(0, 5)
	r.PutManifests()
	r.Backup()

	var packs int64
	for _, key := range b.Keys() {
		if content, _ := b.Bytes(key); strings.Contains(key, "/pack-") {
			packs += int64(len(content))
		}
	}

	for _, history := range []bool{false, true} {
		_, report := list(t, b.Store, topicreport.Options{History: history, Price: topicreport.Price{GiBMonth: 1 << 30, Currency: "EUR"}})
		got := map[string]int64{}
		for _, topic := range report.Topics {
			got[topic.ID] = topic.StoredBytes
			if *topic.MonthlyCost != float64(topic.StoredBytes) || topic.Currency != "EUR" {
				t.Errorf("%s costs %f %s", topic.Name, *topic.MonthlyCost, topic.Currency)
			}
		}

		ordersTail := got[catalogtest.TopicID] - all
		if got["old"] != deleted || got["new"]-recreated > 1 || got["new"] < recreated || got["copy"] > 1 || ordersTail < 2*got["views"] ||
			ordersTail+got["views"]+got["copy"]+got["new"]-recreated != packs {
			t.Errorf("got %v; the segments have %d, %d and %d bytes, and the packs %d", got, all, deleted, recreated, packs)
		}

		_, one := list(t, b.Store, topicreport.Options{History: history, Topics: []string{"views"}})
		if views := one.Topics[0]; views.StoredBytes != got["views"] || views.MonthlyCost != nil {
			t.Errorf("alone and without a price: %+v", views)
		}
	}
}

// The objects of a deleted topic cost money until they have left the store.
func TestStoredBytesOfADeletedTopic(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("orders-0").Upload(0, 10)
	r.PutManifests()
	carts := r.Log("carts-0").Upload(0, 7)
	for _, key := range b.Keys() {
		if strings.Contains(key, "/carts-0/") && strings.Contains(key, ".ref") {
			b.Delete(t.Context(), key)
		}
	}

	_, report := list(t, b.Store, topicreport.Options{})

	last := report.Topics[len(report.Topics)-1]
	if last.Name != "carts" || !last.Gone || last.StoredBytes != sizeOf(carts.Markers) {
		t.Errorf("got %+v", report.Topics)
	}
}

func sizeOf(uploads []marker.Marker) (size int64) {
	for _, rec := range uploads {
		size += rec.Size
	}
	return size
}
