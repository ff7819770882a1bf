package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/schollz/progressbar/v3"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/mount/settings"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/objstore"
)

// attach runs the form of the command that the flags select.
func (p *program) attach(ctx context.Context, r *attachRequest) error {
	if r.planFile == "" || r.generate {
		return p.attachFromStore(ctx, r)
	}
	plan, err := readPlan(r.planFile)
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
	results, err := attach.Prepare(ctx, plan, mounts, func(done, total int64) { showProgress(bar, done, total) })
	if err != nil && results != nil && ctx.Err() == nil { // a repeat after an interruption reuses the directories
		err = errors.Join(err, attach.Abandon(ctx, plan, mounts))
	}
	if err = errors.Join(err, bar.Exit()); err != nil {
		return err
	}
	return p.printPrepared(r, plan, mounts, results)
}

// readPlan reads a plan, which a shell or an editor may have saved with a byte-order mark.
func readPlan(name string) (*attachplan.Plan, error) {
	content, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	plan, err := attachplan.Parse([]byte(config.Text(content)))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return plan, nil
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
	return p.withStore(ctx, c, func(s objstore.Store, location string) error {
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
	// Each store stays open until f returns.
	var open func(urls []string) error
	open = func(urls []string) error {
		switch {
		case len(urls) == 0:
			return f(target, bar)
		case urls[0] == r.Source.URL:
			target.Stores = append(target.Stores, r.Source)
			return open(urls[1:])
		}
		c, err := r.settingsOf(p, urls[0])
		if err != nil {
			return err
		}
		return p.withStore(ctx, c, func(s objstore.Store, location string) error {
			if !slices.ContainsFunc(target.Stores, func(other attach.Store) bool { return other.URL == location }) {
				target.Stores = append(target.Stores, attach.Store{Store: s, URL: location, Prefix: c.Store.Prefix, SharePrefix: c.Store.Prefix})
			}
			return open(urls[1:])
		})
	}
	return open(slices.Compact(slices.Sorted(slices.Values(r.targetStores))))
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
	content, err := plan.Marshal()
	if err != nil {
		return err
	}
	if r.planFile == "" {
		_, err = p.stdout.Write(content)
		return err
	}
	// A plan that is prepared somewhere is needed to finish it or to discard it.
	f, err := os.OpenFile(r.planFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return fmt.Errorf("--plan: %w; name a new file", err)
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}
