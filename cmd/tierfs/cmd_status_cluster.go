package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

// clusterWatchInterval is the refresh interval of --watch with --from.
const clusterWatchInterval = 30 * time.Second

// wantsCluster reports whether the command line of `tierfs status` names a store. It rejects the
// flags and arguments that belong to the other use of the command.
func wantsCluster(flags *pflag.FlagSet, o statusOptions) (wanted bool, err error) {
	wanted = flags.Changed("from") || flags.Changed("store")
	switch {
	case !wanted:
		flags.Visit(func(f *pflag.Flag) {
			if !slices.Contains([]string{"json", "watch", "topics", "check"}, f.Name) {
				err = fmt.Errorf("--%s needs --from STORE; the status of a mount comes from its daemon", f.Name)
			}
		})
	case flags.NArg() > 0:
		err = errors.New("give either MOUNTPOINT for one mount, or --from STORE for the cluster")
	case flags.Changed("cluster") && o.cluster == "":
		err = errors.New("--cluster is empty; give a cluster id, or omit the flag to show all clusters")
	}
	if err != nil {
		return false, human.Usage(err)
	}
	return wanted, nil
}

// clusterStatus runs `tierfs status --from`.
func (p *program) clusterStatus(ctx context.Context, flags *settingFlags, o statusOptions) error {
	c, err := flags.load(p)
	if err != nil {
		return err
	}
	if o.topics {
		return human.Usage(errors.New("--topics cannot be used with --from; `tierfs topics --from STORE` lists the topics in a store"))
	}
	return storeconn.With(ctx, c, storeconn.ReadOnly, func(s *bucket.Bucket, location string) error {
		show := func() error {
			result, err := overview.Read(ctx, s, c.Store.Prefix)
			if err != nil {
				return fmt.Errorf("%s: %w", location, err)
			}
			if len(result.Clusters) == 0 {
				return catalog.NoVolumesError(location, c.Store.Prefix)
			}
			result.NameStore(p.advice)
			return p.showClusters(result, location, o)
		}
		if !o.watch {
			return show()
		}
		return p.watch(ctx, clusterWatchInterval, show)
	})
}

// showClusters prints the selected clusters once. It returns errFound only with --check.
func (p *program) showClusters(r *overview.Report, location string, o statusOptions) (err error) {
	if o.cluster != "" {
		selected := r.Cluster(o.cluster)
		if selected == nil {
			return fmt.Errorf("%s: no volume has the cluster id %q; omit --cluster to show all clusters", location, o.cluster)
		}
		if other := r.Cluster(""); other != nil {
			p.warn(fmt.Sprintf("left out %s with an unknown cluster id; omit --cluster to show all", human.Quantity(int64(len(other.Volumes)), "volume")))
		}
		r.Clusters = []overview.Cluster{*selected}
	}
	problems := []overview.Problem{}
	for _, c := range r.Clusters {
		problems = append(problems, c.Problems...)
	}
	switch {
	case o.json && o.check:
		err = report.JSON(p.stdout, problems)
	case o.json:
		err = report.JSON(p.stdout, r)
	default:
		err = report.Clusters(p.stdout, r, location, o.check)
	}
	isError := func(p overview.Problem) bool { return p.Severity == status.SeverityError }
	if o.check && err == nil && slices.ContainsFunc(problems, isError) {
		return errFound
	}
	return err
}
