package topicreport

import (
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Price is the price of storage.
type Price struct {
	GiBMonth float64 // 0 if it is unknown
	Currency string
}

// claims assigns each upload to one topic, so that the topics add up to the store.
type claims map[marker.UploadID]claim

type claim struct {
	size  int64
	topic int32 // an index into [Report.Topics]
	use   catalog.Use
}

// add keeps the strongest claim on each upload, and among equal ones that of the first topic.
func (all claims) add(topic int32, uploads []catalog.StoredUpload) {
	for _, u := range uploads {
		if other, ok := all[u.ID]; !ok || u.Use > other.use || (u.Use == other.use && topic < other.topic) {
			all[u.ID] = claim{u.Size, topic, u.Use}
		}
	}
}

// addGone adds the deleted topics that only have objects which are pending deletion.
func (r *Report) addGone(ctx context.Context, c *catalog.Catalog, uploads claims) error {
	gone, err := c.UploadsOfOthers(ctx, r.Names)
	for _, name := range slices.Sorted(maps.Keys(gone)) {
		uploads.add(int32(len(r.Topics)), gone[name])
		r.addGoneTopic(name)
	}
	return err
}

func (r *Report) addGoneTopic(name string) {
	r.Topics = append(r.Topics, Topic{Name: name, Gone: true, Missing: []int32{}, Partitions: []Partition{}, Findings: []catalog.Finding{}})
	r.Names = append(r.Names, name)
}

// addCosts sets the stored bytes and the costs of the report's topics, the first of which correspond to stored.
func (r *Report) addCosts(ctx context.Context, c *catalog.Catalog, stored []catalog.Topic, uploads claims, o Options) error {
	bytes, err := c.PackBytes(ctx, stored)
	if err != nil {
		return err
	}
	for i := range stored {
		r.Topics[i].StoredBytes = bytes[i]
	}
	for _, u := range uploads {
		r.Topics[u.topic].StoredBytes += u.size
	}

	var published map[string]Price
	if o.Price.GiBMonth == 0 {
		published, err = publishedPrices(ctx, o.Options)
	}
	for i := range r.Topics {
		t := &r.Topics[i]
		price := o.Price
		if published != nil {
			price = published[t.Cluster]
		}
		if price.GiBMonth > 0 {
			t.MonthlyCost, t.Currency = new(float64(t.StoredBytes)/(1<<30)*price.GiBMonth), price.Currency
		}
	}
	return err
}

// publishedPrices returns the prices in the settings of the mounts, by cluster id. If they differ, the last
// volume by name decides. It also decides for the empty id.
func publishedPrices(ctx context.Context, o catalog.Options) (map[string]Price, error) {
	listed, err := summary.List(ctx, o.Store, o.Prefix)
	if err != nil {
		return nil, err
	}

	summaries := make([]*summary.Summary, len(listed))
	var g errgroup.Group
	g.SetLimit(readers)
	for i, name := range slices.Sorted(maps.Keys(listed)) {
		g.Go(func() (err error) {
			summaries[i], err = summary.Read(ctx, o.Store, listed[name])
			if errors.Is(err, objstore.ErrNotFound) || summary.IsUnusable(err) {
				return nil
			}
			return err
		})
	}
	err = g.Wait()

	prices := map[string]Price{}
	for _, s := range summaries {
		if s != nil && s.Cost != nil && s.StoragePrice > 0 {
			prices[s.Cluster] = Price{s.StoragePrice, s.Cost.Currency}
			prices[""] = prices[s.Cluster]
		}
	}
	return prices, err
}
