package daemon

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
)

// A reload tests the changed connections that only a later daemon will use, because no command would
// report their failure then.

// verifyStore tests a changed location of the store. next has the settings of the next mount.
func (r *reloader) verifyStore(ctx context.Context, next *config.Config, changes []config.Change) error {
	changed := slices.IndexFunc(changes, func(c config.Change) bool {
		return c.Effect == config.AtMount && strings.HasPrefix(c.Path, "store."+next.Store.Backend+".")
	})
	if changed < 0 || next.Store.Backend == "fs" {
		return nil
	}

	if err := storeconn.VerifyAccess(ctx, next, r.log); err != nil {
		return fmt.Errorf("%s: %w", changes[changed].Path, err)
	}
	return nil
}

// verifyKafka tests a changed connection to Kafka.
func (r *reloader) verifyKafka(ctx context.Context, before, next config.Kafka) (warnings []string, _ error) {
	changed := next.BootstrapServers != before.BootstrapServers || next.CommandConfig != before.CommandConfig
	if !changed || next.BootstrapServers == "" {
		return nil, nil
	}

	silent, err := kafkaclient.Verify(ctx, next.BootstrapServers, next.CommandConfig, r.clusterID())
	if err != nil {
		return nil, fmt.Errorf("the settings in [kafka] that need a restart: %w; "+
			"start the broker, or correct kafka.bootstrap_servers or kafka.command_config, and reload again", err)
	}
	for _, failure := range silent { // other brokers may be down
		warnings = append(warnings, "kafka.bootstrap_servers: "+failure.Error())
	}
	return warnings, nil
}

// withoutChanges removes the changes that have both a prefix and an effect.
func withoutChanges(changes []config.Change, prefix string, effect config.Effect) []config.Change {
	return slices.DeleteFunc(changes, func(c config.Change) bool { return c.Effect == effect && strings.HasPrefix(c.Path, prefix) })
}
