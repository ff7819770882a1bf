package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

func TestAttachUsage(t *testing.T) {
	const store = "--from fs:/nonexistent --bootstrap-server 127.0.0.1:1 "
	for args, want := range map[string]string{
		"":                            "--bootstrap-server",
		store + "--topic-config :a=b": "GLOB:KEY=VALUE",
		store + "--topic-config t:a=b --topic-config t:a=c": "names t:a twice",
		store + "--discard-plan 12":                         "16 hexadecimal digits",
		store + "--discard-plan 0123456789abcdef --topic t": "--topic cannot be used with --discard-plan",
		"--plan p --execute --accept-loss-for t":            "--accept-loss-for cannot be used with an existing plan",
		"--execute":                                         "need --plan FILE",
		store + "--generate /x":                             "take no MOUNTPOINT",
		store + "--generate --dry-run":                      "--dry-run cannot be used with --generate",
		store + "--target-store fs:/y /x":                   "--target-store cannot be used",
		store + "--dry-run --rename a":                      "use OLD=NEW",
		store + "--dry-run --rename a=b/c":                  "a topic name has",
		store + "--dry-run --until soon":                    "--until",
		store + "--replication-factor 0 /x":                 "at least 1",
		"--plan p --execute --topic t":                      "--topic cannot be used with an existing plan",
		"--plan p /x --rename a=b":                          "pass it to --generate",
		"--plan p --store-s3-region r /x":                   "--store-s3-region cannot be used with --plan",
		"--plan /nonexistent/plan.json /x":                  "/nonexistent/plan.json",
		"--plan " + os.DevNull + " --execute ":              "not a valid attach plan",
		store + "--dry-run --at soon":                       "--at: ",
		store + "--dry-run --at 2200-01-01":                 "is in the future",
		store + "--dry-run --at=":                           "--at: ",
		store + "--at 1h --until 1h /x":                     "use one of them",
		"--plan p --execute --at latest":                    "--at cannot be used with an existing plan",
		"--plan p /x --include-removed":                     "pass it to --generate",
	} {
		if _, err := runHere(t, nil, strings.Fields("attach "+args)...); exitStatus(err) != 2 || !strings.Contains(err.Error(), want) {
			t.Errorf("tierfs attach %s: got %v, want a usage error with %q", args, err, want)
		}
	}
}

func TestAttachOutput(t *testing.T) {
	plan := &attachplan.Plan{
		Version: attachplan.Version, ID: attachplan.NewID(), Shift: 1,
		Source: attachplan.Source{Store: "s3://b/old"}, Target: attachplan.Target{Cluster: "T", CommandConfig: "client.properties"},
		Topics: []attachplan.Topic{{Name: "new", SourceName: "old", SourceID: "id", Partitions: []attachplan.Partition{
			{Replicas: []int32{1, 2}, End: 10, KnownEnd: 12, Aborts: []attachplan.Transaction{{FirstOffset: 7}}},
		}}},
	}
	var stdout strings.Builder
	r := &attachRequest{p: &program{stdout: &stdout}, planFile: filepath.Join(t.TempDir(), "plan.json")}
	must(t, r.savePlan(plan))
	if r.savePlan(plan) == nil {
		t.Error("an existing plan was overwritten")
	}
	shown, err := runHere(t, nil, "attach", "--plan", r.planFile, "--dry-run")
	must(t, err)
	content, err := plan.Marshal()
	must(t, err)
	wide := []byte{0xff, 0xfe} // UTF-16, as PowerShell writes it
	for _, b := range content {
		wide = append(wide, b, 0)
	}
	for _, encoded := range [][]byte{wide, append([]byte("\ufeff"), content...)} {
		must(t, os.WriteFile(r.planFile, encoded, 0o600))
		_, err = attach.ReadPlan(r.planFile)
		must(t, err)
	}
	must(t, r.showAttached(&attach.Report{Topics: []attach.TopicResult{{Name: "new", Existed: true}}}))
	if got := stdout.String(); !strings.HasPrefix(got, "already attached") || !strings.Contains(got, "no records were added") || strings.Contains(got, "attached 1") {
		t.Errorf("after a repeat: %s", got)
	}
	mounts := []attach.Mount{{Node: 1, Store: "s3://b/new"}}
	results := []attach.MountResult{{Mountpoint: "/data"}}
	results[0].Node = 1
	report.Prepared(r.textOutput(), plan, r.planFile, mounts, results)
	for _, want := range []string{
		"new (was old)", "new-0 ends at offset 10, but the source had reached at least 12", "began at offset 7",
		"also prepared on broker 2: tierfs attach --plan " + r.planFile + " --execute --command-config client.properties --target-store s3://b/new\n",
	} {
		if got := shown + stdout.String(); !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
	plan.Incomplete = []string{"no settings are saved"}
	if err := r.showProposal(&attach.Proposal{Plan: plan}); exitStatus(err) != 1 {
		t.Errorf("with an incomplete plan: %v", err)
	}
	if err := r.showAttached(&attach.Report{Groups: []attach.GroupResult{{Name: "g", Problem: "is active"}}}); exitStatus(err) != 1 {
		t.Errorf("with a group that was not restored: %v", err)
	}
}

func TestTopicConfigPatterns(t *testing.T) {
	r := &attachRequest{topicConfigs: []string{"leader.replication.throttled.replicas=0:1", "or*:a=b:c=d"}}
	must(t, r.parseTopicConfigs())
	if got, want := fmt.Sprint(r.TopicConfigs, r.Scoped.Configs), "map[leader.replication.throttled.replicas:0:1] [{or* a b:c=d}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
