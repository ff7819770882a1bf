//go:build system

package main

import (
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/human"
)

// A shell and the flags of attach read the printed command as it is meant.
func TestUndoCommandParses(t *testing.T) {
	const cluster = "-it's $HOME; *"
	advice := human.Advice{
		Store: "fs:/my store?prefix=p", BootstrapServers: "a:9092,b:9092", CommandConfig: "/my client",
	}
	change := clusterstate.Change{Topic: "-orders", Before: time.Date(2026, 3, 1, 8, 0, 0, 999_999_999, time.UTC)}
	words, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+change.UndoCommand(advice, cluster)).Output()
	must(t, err)
	args := strings.Split(strings.TrimSpace(string(words)), "\n")

	cmd := &cobra.Command{}
	r := attachRequest{p: &program{}, settings: addSettingFlags(cmd)}
	showFromFlag(cmd, "the store")
	r.addFlags(cmd.Flags())
	must(t, cmd.ParseFlags(args[2:]))
	r.Mountpoints = cmd.Flags().Args()
	must(t, r.parse(cmd.Flags()))

	settings := map[string]string{}
	for _, s := range r.settings.input(r.p).Flags {
		settings[s.Path] = s.Value
	}
	got := human.Advice{
		Store:            "fs:" + settings["store.fs.path"] + "?prefix=" + settings["store.prefix"],
		BootstrapServers: r.BootstrapServers, CommandConfig: r.CommandConfig,
	}
	if got != advice || r.Cluster != cluster || len(r.Mountpoints) > 0 || !slices.Equal(args[:2], []string{"tierfs", "attach"}) || !r.Topics.Match("-orders") || r.Rename["-orders"] != "-orders-20260301-080000" {
		t.Errorf("%q is read as %+v and %+v", args, got, r.Selection)
	}
	// The key of a point has its time in whole milliseconds.
	if !r.At.Equal(change.Before.Truncate(time.Millisecond)) {
		t.Errorf("--at is %s", r.At)
	}
	if !maps.Equal(r.TopicConfigs, map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}) {
		t.Errorf("the copy gets the settings %v", r.TopicConfigs)
	}
}
