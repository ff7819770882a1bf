package ctl

import (
	"cmp"
	"context"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// Attach is one run of `tierfs attach` that connects to the target cluster. Its methods return a nil
// result if they fail before they have one.
type Attach struct {
	// Options need only the operator's choices. The methods add the source store.
	attach.Options
	RunDir      string
	Mountpoints []string // of the target's brokers; may be empty
	// TargetStores are the URLs of the target's stores, in addition to those of Mountpoints.
	// SettingsOf returns the settings with which such a store is opened.
	TargetStores  []string
	SettingsOf    func(url string) (*config.Config, error)
	Progress      func(step string, done, total int64)
	MountProgress func(mount, state string)
}

// Propose makes a plan for the topics in the store of the settings, and changes nothing. With
// preview, it is the plan of [Attach.Run], which continues the work of earlier runs.
func (a Attach) Propose(ctx context.Context, c *config.Config, preview bool) (proposal *attach.Proposal, err error) {
	err = a.withSource(ctx, c, func(target attach.Target, mounts []attach.Mount, o attach.Options) (err error) {
		if preview {
			proposal, err = attach.Preview(ctx, target, mounts, o)
		} else {
			proposal, err = attach.Generate(ctx, target, o)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return proposal, nil
}

// Run attaches the topics in the store of the settings in one step. It calls announce with the plan
// before it changes anything.
func (a Attach) Run(ctx context.Context, c *config.Config, announce func(*attachplan.Plan)) (report *attach.Report, err error) {
	err = a.withSource(ctx, c, func(target attach.Target, mounts []attach.Mount, o attach.Options) (err error) {
		report, err = attach.Run(ctx, target, mounts, o, func(proposal *attach.Proposal) { announce(proposal.Plan) })
		return err
	})
	return report, err
}

// DiscardByID removes the unused directories of a plan that the mounts have confirmed.
func (a Attach) DiscardByID(ctx context.Context, c *config.Config, id string) error {
	return a.withSource(ctx, c, func(target attach.Target, mounts []attach.Mount, _ attach.Options) error {
		return attach.DiscardByID(ctx, target, mounts, id)
	})
}

// Execute creates the topics of a plan that is prepared on its brokers. The target cluster and its
// store default to those of the plan. Execute calls announce once it has connected.
func (a Attach) Execute(ctx context.Context, plan *attachplan.Plan, announce func(*attachplan.Plan)) (report *attach.Report, err error) {
	a.BootstrapServers = cmp.Or(a.BootstrapServers, plan.Target.BootstrapServers)
	if len(a.TargetStores) == 0 {
		a.TargetStores = []string{plan.Source.Store}
	}
	err = a.withTarget(ctx, func(target attach.Target) error {
		announce(plan)
		executed, err := attach.Execute(ctx, target, plan)
		if err == nil {
			report = executed
		}
		return err
	})
	return report, err
}

// withSource opens the mounts, the source store and the target, and calls f with them.
func (a Attach) withSource(ctx context.Context, c *config.Config, f func(attach.Target, []attach.Mount, attach.Options) error) error {
	mounts, err := attach.OpenMounts(ctx, a.RunDir, a.Mountpoints)
	if err != nil {
		return err
	}
	for _, m := range mounts {
		a.TargetStores = append(a.TargetStores, m.Store)
	}
	return storeconn.With(ctx, c, storeconn.NoVolume, func(s *bucket.Bucket, location string) error {
		a.Source = attach.Store{Store: s, URL: location, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}
		if len(a.TargetStores) == 0 {
			a.TargetStores = []string{location}
		}
		return a.withTarget(ctx, func(target attach.Target) error { return f(target, mounts, a.Options) })
	})
}

// withTarget connects to the target cluster, opens its stores, and calls f.
func (a Attach) withTarget(ctx context.Context, f func(attach.Target) error) error {
	client, err := attach.Connect(a.BootstrapServers, a.CommandConfig)
	if err != nil {
		return human.Usage(err)
	}
	defer client.Close()
	open := func(url string, use func(attach.Store) error) error {
		c, err := a.SettingsOf(url)
		if err != nil {
			return err
		}
		return storeconn.With(ctx, c, storeconn.NoVolume, func(s *bucket.Bucket, location string) error {
			return use(attach.Store{Store: s, URL: location, Prefix: c.Store.Prefix, SharePrefix: c.Store.Prefix})
		})
	}
	target := attach.Target{Kafka: client, Progress: a.Progress, MountProgress: a.MountProgress}
	return target.WithStores(a.TargetStores, a.Source, open, f)
}
