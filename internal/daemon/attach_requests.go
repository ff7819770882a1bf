package daemon

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// listenForPlans serves the attach requests in the store until ctx ends.
func (d *daemon) listenForPlans(ctx context.Context) {
	d.api.attachCommands.dirs.Listen(ctx, attachdir.ListenOptions{
		Polls: d.conn.Polls,
		Enabled: func() bool {
			_, unreachable := d.conn.BreakerOpen()
			sharesID := d.kafka.OtherCluster() != "" // a request may then be for the other cluster
			return d.settings.current().Kafka.AcceptPlans && !unreachable && !d.background.Gate.Paused() && !sharesID
		},
		CheckSource: func(s attachplan.Source) error { return checkPlanSource(d.settings.current(), s) },
	})
}

// checkPlanSource fails unless the settings name the source of a plan. The plan is only compared
// with them, so write access to the mount's store gives no access to another bucket, prefix or path.
func checkPlanSource(c *config.Config, source attachplan.Source) error {
	allowed := []*config.Config{c}
	for url := range strings.SplitSeq(c.Kafka.AcceptPlansFrom, ",") {
		if url = strings.TrimSpace(url); url == "" {
			continue
		}
		other, err := withBucket(c, url)
		if err != nil {
			return fmt.Errorf("kafka.accept_plans_from: %w", err)
		}
		other.Store.Prefix = prefixIn(url, c.Store.Prefix)
		allowed = append(allowed, other)
	}
	const remedy = "add it to kafka.accept_plans_from and reload the mount, or attach in three steps, beginning with --generate"
	i := slices.IndexFunc(allowed, func(one *config.Config) bool {
		return storeconn.URL(one) == source.Store && one.Store.Prefix == source.Prefix
	})
	if i < 0 {
		return fmt.Errorf("the mount uses %s, and accepts no plan from the store that reads %q; %s", storeconn.URL(c), source.Store, remedy)
	}
	shared := *allowed[i]
	shared.Store.Prefix = source.SharePrefix
	own := *c
	own.Store.Prefix = settings.SharePrefix(c)
	isShared := func(one *config.Config) bool { return storeconn.URL(one) == storeconn.URL(&shared) }
	if !slices.ContainsFunc(append(allowed, &own), isShared) {
		return fmt.Errorf("the mount accepts no plan from the store that reads the shared objects in %q; %s", storeconn.URL(&shared), remedy)
	}
	return nil
}

// prefixIn returns the prefix in a valid store URL, or fallback if it has none.
func prefixIn(url, fallback string) string {
	named, _ := config.StoreURL(url, "")
	for _, setting := range named {
		if setting.Path == "store.prefix" {
			return setting.Value
		}
	}
	return fallback
}
