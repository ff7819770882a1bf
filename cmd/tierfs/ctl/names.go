package ctl

import (
	"context"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
)

// TopicNames returns the names of the topics in the store of the settings. It only reads, and a name
// may be repeated.
func TopicNames(ctx context.Context, c *config.Config) (names []string, err error) {
	err = withCatalog(ctx, c, func(stored *catalog.Catalog) error {
		kafka, _, err := stored.Topics(ctx)
		if err != nil {
			return err
		}
		iggy, err := stored.IggyTopics(ctx, false)
		for _, t := range append(kafka, iggy...) {
			names = append(names, t.Name)
		}
		return err
	})
	return names, err
}

// VolumeNames returns the name and the cluster id of each volume in the store of the settings. It
// only reads.
func VolumeNames(ctx context.Context, c *config.Config) (volumes, clusters []string, err error) {
	err = withCatalog(ctx, c, func(stored *catalog.Catalog) error {
		for _, v := range stored.Volumes() {
			volumes = append(volumes, v.Name)
			clusters = append(clusters, v.Cluster)
		}
		return nil
	})
	return volumes, clusters, err
}

func withCatalog(ctx context.Context, c *config.Config, f func(*catalog.Catalog) error) error {
	return storeconn.With(ctx, c, storeconn.ReadOnly, func(s *bucket.Bucket, _ string) error {
		stored, err := catalog.Open(ctx, catalog.Options{Store: s, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)})
		if err != nil {
			return err
		}
		return f(stored)
	})
}
