package doctor

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// responseTimeout is how long the diagnosis of a mount waits for Kafka, and for the first response
// of the store. An operator runs it in an emergency, and the mount reports a lasting failure of
// either itself.
const responseTimeout = 1500 * time.Millisecond

// mountOf returns the path at which the directory of the settings is mounted, or "". That includes
// a dead mount, which preflight.Open would detach.
func mountOf(c *config.Config) string {
	if c.Mount.Source == "" {
		return ""
	}
	for _, point := range []string{c.Mount.Source, c.Mount.Mountpoint} {
		m, ok, err := mountinfo.At(point)
		if point != "" && err == nil && ok && m.Type == mountinfo.FSType {
			return point
		}
	}
	return ""
}

// diagnoseMounted runs the checks of a mounted directory. It waits for no disk, store or broker
// that hangs.
func diagnoseMounted(ctx context.Context, c *config.Config, runDir string) []Diagnosis {
	var store, backup []Diagnosis
	var checking sync.WaitGroup
	checking.Go(func() { store = diagnoseStoreUnlessHung(ctx, c, runDir) })
	checking.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, responseTimeout)
		defer cancel()
		backup = diagnoseBackup(ctx, c, nil)
	})

	mount := diagnoseMount(ctx, runDir, mountOf(c))
	checking.Wait()
	return slices.Concat(mount, diagnoseIdentityFile(c.Encryption.IdentityFile), store, backup)
}

// diagnoseStoreUnlessHung runs diagnoseStore if a first request returns in time, with any result.
// It abandons a request that does not, because a directory store cannot cancel its system calls.
func diagnoseStoreUnlessHung(ctx context.Context, c *config.Config, runDir string) []Diagnosis {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := linux.AbandonAfter(ctx, responseTimeout, func() (any, error) {
		pingStore(ctx, c)
		return nil, nil
	})
	if err != nil {
		finding := fmt.Sprintf("the store %s has not responded within %v, so it was not tested", storeconn.URL(c), responseTimeout)
		return []Diagnosis{{Finding: finding, Fix: "`tierfs probe --from STORE` waits longer, and names the error", Warning: true}}
	}
	return diagnoseStore(ctx, c, runDir, nil)
}

// pingStore sends one request to the store. diagnoseStore reports any error.
func pingStore(ctx context.Context, c *config.Config) {
	if c.Store.Backend == "fs" && storeconn.CheckFstab(c) != nil {
		return // opening the store would write to the empty mount point
	}
	store, _, err := storeconn.Open(ctx, c, storeconn.NoVolume, slog.New(slog.DiscardHandler))
	if err != nil {
		return
	}
	defer storeconn.Close(store)
	_, _ = store.Head(ctx, bucket.JoinKey(c.Store.Prefix, "probe"))
}
