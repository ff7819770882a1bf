package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/schollz/progressbar/v3"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// attach runs the form of the command that the flags select.
func (r *attachRequest) attach(ctx context.Context) error {
	if r.planFile == "" || r.generate {
		return r.fromStore(ctx)
	}
	plan, err := attach.ReadPlan(r.planFile)
	if err != nil {
		return human.Usage(err)
	}
	r.p.advice = human.Advice{
		Store: plan.Source.Store, StoreFlags: r.settings.storeFlags(), Plan: r.planFile,
		BootstrapServers: cmp.Or(r.BootstrapServers, plan.Target.BootstrapServers),
		CommandConfig:    cmp.Or(r.CommandConfig, plan.Target.CommandConfig),
	}
	switch {
	case r.dryRun:
		return r.showProposal(&attach.Proposal{Plan: plan})
	case r.execute:
		return r.showRun(func(announce func(*attachplan.Plan)) (*attach.Report, error) {
			return r.Execute(ctx, plan, announce)
		})
	}
	return r.onMounts(ctx, plan)
}

// fromStore makes a plan, and carries it out unless the request only asks for the plan.
func (r *attachRequest) fromStore(ctx context.Context) error {
	c, err := r.settings.load(r.p)
	if err != nil {
		return err
	}
	r.p.advice.BootstrapServers = r.BootstrapServers
	r.p.advice.CommandConfig = r.CommandConfig
	if r.discardPlan != "" {
		return r.discardByID(ctx, c)
	}
	if !r.generate && !r.dryRun {
		return r.showRun(func(announce func(*attachplan.Plan)) (*attach.Report, error) {
			return r.Run(ctx, c, announce)
		})
	}
	bar := r.showSteps()
	proposal, err := r.Propose(ctx, c, r.dryRun)
	if err = errors.Join(err, bar.Clear()); err != nil {
		return err
	}
	return r.showProposal(proposal)
}

// discardByID discards a plan without its file.
func (r *attachRequest) discardByID(ctx context.Context, c *config.Config) error {
	bar := r.showSteps()
	err := r.DiscardByID(ctx, c, r.discardPlan)
	if err = errors.Join(err, bar.Clear()); err != nil {
		return err
	}
	fmt.Fprintf(r.textOutput(), "removed the directories of plan %s that no broker has opened\n", r.discardPlan)
	if r.asJSON {
		return report.JSON(r.p.stdout, map[string]string{"discarded": r.discardPlan})
	}
	return nil
}

// onMounts prepares or discards the directories of a plan.
func (r *attachRequest) onMounts(ctx context.Context, plan *attachplan.Plan) error {
	if len(r.Mountpoints) == 0 {
		point, err := r.p.onlyMount()
		if err != nil {
			return err
		}
		r.Mountpoints = []string{point}
	}
	mounts, err := attach.OpenMounts(ctx, r.RunDir, r.Mountpoints)
	if err != nil {
		return err
	}
	if r.discard {
		results, err := attach.Discard(ctx, plan, mounts)
		report.Discarded(r.textOutput(), results)
		if r.asJSON {
			err = errors.Join(err, report.JSON(r.p.stdout, attachedMounts{Mounts: results}))
		}
		return err
	}
	bar := report.NewBar(r.p.stderr, "preparing the directories", progressbar.OptionShowBytes(false))
	results, err := attach.PrepareOrDiscard(ctx, plan, mounts, func(done, total int64) {
		report.ShowProgress(bar, done, total)
	})
	if err = errors.Join(err, bar.Exit()); err != nil {
		return err
	}

	next := report.Prepared(r.textOutput(), plan, r.planFile, mounts, results)
	if r.asJSON {
		return report.JSON(r.p.stdout, attachedMounts{results, next})
	}
	return nil
}

// showSteps makes the request show a progress bar, and returns it.
func (r *attachRequest) showSteps() *progressbar.ProgressBar {
	bar := report.NewBar(r.p.stderr, "connecting", progressbar.OptionShowBytes(false))
	r.Progress = func(step string, done, total int64) {
		bar.Describe(step)
		report.ShowProgress(bar, done, total)
	}
	r.MountProgress = func(mount, state string) {
		_ = bar.Clear() // an error means that the terminal is gone
		fmt.Fprintf(r.p.stderr, "%s%s: %s\n", report.ProgressPrefix, mount, state)
	}
	return bar
}

// showRun prints the plan, the progress and the outcome of a run that creates topics.
func (r *attachRequest) showRun(run func(announce func(*attachplan.Plan)) (*attach.Report, error)) error {
	bar := r.showSteps()
	result, err := run(func(plan *attachplan.Plan) {
		_ = bar.Clear() // an error means that the terminal is gone
		report.Plan(r.textOutput(), plan)
	})
	err = errors.Join(err, bar.Clear())
	if result == nil {
		return err
	}
	return errors.Join(r.showAttached(result), err)
}

// settingsOf returns the command's settings with another store. The endpoint and the credentials
// stay the same.
func (r *attachRequest) settingsOf(url string) (*config.Config, error) {
	store, err := config.StoreURL(url, "--target-store")
	if err != nil {
		return nil, err
	}
	in := r.settings.input(r.p)
	in.Flags = append(slices.DeleteFunc(slices.Clone(in.Flags), func(s config.Setting) bool {
		return s.Where == fromFlag || s.Where == storeFlag || s.Path == "store.share_prefix"
	}), store...)
	return settings.Load(in)
}

// showProposal prints or saves a plan that is not carried out. It fails if a topic is left out,
// or if the plan is incomplete.
func (r *attachRequest) showProposal(proposal *attach.Proposal) error {
	out := r.textOutput()
	plan := proposal.Plan
	leftOut := report.Proposal(out, proposal)
	if r.asJSON && (!r.generate || r.planFile != "") {
		if err := report.JSON(r.p.stdout, proposal); err != nil {
			return err
		}
	}
	switch {
	case len(plan.Topics)+len(proposal.Attached) == 0:
	case r.generate:
		if err := r.savePlan(plan); err != nil {
			return err
		}
		report.PrepareCommand(out, plan, r.planFile)
	default:
		fmt.Fprintln(out, "dry run: nothing was changed")
	}
	return leftOut
}

func (r *attachRequest) savePlan(plan *attachplan.Plan) error {
	if r.planFile != "" {
		return attach.WritePlan(r.planFile, plan)
	}
	content, err := plan.Marshal()
	if err != nil {
		return err
	}
	_, err = r.p.stdout.Write(content)
	return err
}

// textOutput returns where text goes: to standard error if standard output has JSON.
func (r *attachRequest) textOutput() io.Writer {
	printsPlan := r.generate && r.planFile == ""
	if r.asJSON || printsPlan {
		return r.p.advice.Writer(r.p.stderr)
	}
	return r.p.advice.Writer(r.p.stdout)
}

// attachedMounts is the JSON output of the steps that work on mounts.
type attachedMounts struct {
	Mounts []attach.MountResult `json:"mounts"`
	Next   string               `json:"next,omitempty"` // the command that executes the plan
}

// showAttached prints the outcome of a run, and returns an error unless it is complete.
func (r *attachRequest) showAttached(result *attach.Report) error {
	w := r.textOutput()
	err := report.Attached(w, result)
	if len(result.Failed) > 0 && r.execute {
		fmt.Fprintf(w, "to give up the topics that do not exist, run on each broker: tierfs attach --plan %s --discard MOUNTPOINT\n", human.ShellQuote(r.planFile))
	}
	if r.asJSON {
		err = errors.Join(err, report.JSON(r.p.stdout, result))
	}
	return err
}
