package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/schollz/progressbar/v3"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/objstore"
)

// attach runs the form of the command that the flags select.
func (p *program) attach(ctx context.Context, r *attachRequest) error {
	if r.planFile == "" || r.generate {
		return p.attachFromStore(ctx, r)
	}
	plan, err := attach.ReadPlan(r.planFile)
	switch {
	case err != nil:
		return exitcode.Usage(err)
	case r.dryRun:
		return p.showProposal(r, &attach.Proposal{Plan: plan})
	case r.execute:
		return p.executePlan(ctx, r, plan)
	}
	if len(r.mounts) == 0 {
		point, err := p.onlyMount()
		if err != nil {
			return err
		}
		r.mounts = []string{point}
	}
	mounts, err := attach.OpenMounts(ctx, p.runDir, r.mounts)
	if err != nil {
		return err
	}
	if r.discard {
		results, err := attach.Discard(ctx, plan, mounts)
		return errors.Join(err, p.printDiscarded(r, results))
	}
	bar := p.progress("preparing the directories", progressbar.OptionShowBytes(false))
	results, err := attach.PrepareOrDiscard(ctx, plan, mounts, func(done, total int64) { showProgress(bar, done, total) })
	if err = errors.Join(err, bar.Exit()); err != nil {
		return err
	}
	return p.printPrepared(r, plan, mounts, results)
}

// attachFromStore makes a plan, and carries it out unless the request only asks for the plan.
func (p *program) attachFromStore(ctx context.Context, r *attachRequest) error {
	c, err := r.settings.load(p)
	if err != nil {
		return err
	}
	mounts, err := attach.OpenMounts(ctx, p.runDir, r.mounts)
	if err != nil {
		return err
	}
	for _, m := range mounts {
		r.targetStores = append(r.targetStores, m.Store)
	}
	return storeconn.With(ctx, c, storeconn.NoVolume, func(s objstore.Store, location string) error {
		r.Source = attach.Store{Store: s, URL: location, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}
		return p.withTarget(ctx, r, func(target attach.Target, bar *progressbar.ProgressBar) error {
			if r.generate || r.dryRun {
				var proposal *attach.Proposal
				if len(mounts) > 0 {
					proposal, err = attach.Preview(ctx, target, mounts, r.Options)
				} else {
					proposal, err = attach.Generate(ctx, target, r.Options)
				}
				if err = errors.Join(err, bar.Clear()); err != nil {
					return err
				}
				return p.showProposal(r, proposal)
			}
			report, err := attach.Run(ctx, target, mounts, r.Options, func(proposal *attach.Proposal) {
				_ = bar.Clear() // an error means that the terminal is gone
				printPlan(r.textOutput(p), proposal.Plan)
			})
			if err = errors.Join(err, bar.Clear()); err != nil {
				return err
			}
			return p.printAttached(r, report)
		})
	})
}

func (p *program) executePlan(ctx context.Context, r *attachRequest, plan *attachplan.Plan) error {
	r.BootstrapServers = cmp.Or(r.BootstrapServers, plan.Target.BootstrapServers)
	if len(r.targetStores) == 0 {
		r.targetStores = []string{plan.Source.Store}
	}
	return p.withTarget(ctx, r, func(target attach.Target, bar *progressbar.ProgressBar) error {
		printPlan(r.textOutput(p), plan)
		report, err := attach.Execute(ctx, target, plan)
		if err = errors.Join(err, bar.Clear()); err != nil {
			return err
		}
		return p.printAttached(r, report)
	})
}

// withTarget calls f with the target cluster, and with the bar that shows its progress.
func (p *program) withTarget(ctx context.Context, r *attachRequest, f func(attach.Target, *progressbar.ProgressBar) error) error {
	client, err := attach.Connect(r.BootstrapServers, r.CommandConfig)
	if err != nil {
		return exitcode.Usage(err)
	}
	defer client.Close()
	bar := p.progress("connecting", progressbar.OptionShowBytes(false))
	target := attach.Target{Kafka: client, Progress: func(step string, done, total int64) {
		bar.Describe(step)
		showProgress(bar, done, total)
	}}
	open := func(url string, use func(attach.Store) error) error {
		c, err := r.settingsOf(p, url)
		if err != nil {
			return err
		}
		return storeconn.With(ctx, c, storeconn.NoVolume, func(s objstore.Store, location string) error {
			return use(attach.Store{Store: s, URL: location, Prefix: c.Store.Prefix, SharePrefix: c.Store.Prefix})
		})
	}
	return target.WithStores(r.targetStores, r.Source, open, func(target attach.Target) error { return f(target, bar) })
}

// settingsOf returns the command's settings with another store. The endpoint and the credentials
// stay the same.
func (r *attachRequest) settingsOf(p *program, url string) (*config.Config, error) {
	store, err := config.StoreURL(url, "--target-store")
	if err != nil {
		return nil, err
	}
	in := r.settings.input(p)
	in.Flags = append(slices.DeleteFunc(slices.Clone(in.Flags), func(s config.Setting) bool {
		return s.Where == fromFlag || s.Path == "store.share_prefix"
	}), store...)
	return settings.Load(in)
}

// showProposal prints or saves a plan that is not carried out. It fails if a topic is left out,
// or if the plan is incomplete.
func (p *program) showProposal(r *attachRequest, proposal *attach.Proposal) error {
	out := r.textOutput(p)
	plan := proposal.Plan
	if len(plan.Topics) > 0 {
		printPlan(out, plan)
	}
	for i := range plan.Topics {
		printDifferences(out, plan.Topics[i].Name, attach.Compare(&plan.Topics[i]))
	}
	printNotApplied(out, plan.NotApplied)
	printAlreadyAttached(out, len(proposal.Attached))
	leftOut := printFailed(out, plan.Incomplete, proposal.LeftOut)
	if r.asJSON && (!r.generate || r.planFile != "") {
		if err := printJSON(p.stdout, proposal); err != nil {
			return err
		}
	}
	switch {
	case len(plan.Topics)+len(proposal.Attached) == 0:
	case r.generate:
		if err := p.savePlan(r, plan); err != nil {
			return err
		}
		printPrepareCommand(out, r, plan)
	default:
		fmt.Fprintln(out, "dry run: nothing was changed")
	}
	return leftOut
}

func (p *program) savePlan(r *attachRequest, plan *attachplan.Plan) error {
	if r.planFile != "" {
		return attach.WritePlan(r.planFile, plan)
	}
	content, err := plan.Marshal()
	if err != nil {
		return err
	}
	_, err = p.stdout.Write(content)
	return err
}
