//go:build nightly

package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	shareGroup = "workers"
	jobsTopic  = "jobs"
	jobsDone   = 300
	jobsInAll  = 1000
)

// TestShareGroupResumes loses a cluster in which a share group has done 300 of 1,000 jobs. After an
// attach to a new cluster, the group has its settings, and gets the other 700 jobs.
func TestShareGroupResumes(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	var saved int64
	if !t.Run("disaster", func(t *testing.T) { saved = loseShareGroup(t, store) }) {
		return
	}

	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	t.Log(s.Tierfs(s.AttachArgs(store, "lost", s.View())...))
	if got := shareGroupSetting(s, "share.isolation.level"); got != "read_committed" {
		t.Errorf("share.isolation.level is %s", got)
	}

	shareGroupResumes(s, saved)
}

// shareGroupResumes checks that the group gets the jobs from its saved start offset on.
func shareGroupResumes(s *fixture.Site, saved int64) {
	// A group that starts at the end of the log gets nothing but these new jobs.
	worker := pipelineClient(s, kgo.ShareGroup(shareGroup), kgo.ConsumeTopics(jobsTopic))
	defer worker.Close()
	delivered := map[int64]bool{}
	poll := func() {
		for _, r := range pollJobs(s, worker, time.Second) {
			delivered[r.Offset] = true
		}
	}
	s.Eventually("the group has got a job", func() (bool, error) {
		addJobs(s, 1)
		poll()
		return len(delivered) > 0, nil
	})
	if !delivered[saved] || delivered[saved-1] {
		s.T.Fatalf("the group does not resume at offset %d; its first job is %d", saved, slices.Min(slices.Collect(maps.Keys(delivered))))
	}
	s.Eventually("the group has got all remaining jobs", func() (bool, error) {
		poll()
		for offset := int64(jobsDone); offset < jobsInAll; offset++ {
			if !delivered[offset] {
				return false, nil
			}
		}
		return true, nil
	})
}

// loseShareGroup returns the start offset that Kafka had stored for the group when its cluster died.
func loseShareGroup(t *testing.T, store rig.Store) (start int64) {
	c := fixture.NewCluster(t, 1, fixture.BackupOptions(store, "lost"))
	c.Nodes[0].Must(c.Up(c.Ctx))
	s := fixture.NewSite(c.Nodes[0], "lost")
	start = leaveJobsWaiting(s)

	since := time.Now()
	s.Must(store.AwaitPoint(s.Ctx, s.ID, "all jobs", func(p *clusterstate.Point) bool { return p.State.Captured.After(since) }))
	s.Must(c.Kill())
	return start
}

// leaveJobsWaiting lets the group do some of the jobs, and returns the start offset that Kafka has stored.
func leaveJobsWaiting(s *fixture.Site) (start int64) {
	s.Create(jobsTopic, 1, 0)
	setShareGroupSetting(s, "share.isolation.level", "read_committed")
	setShareGroupSetting(s, "share.auto.offset.reset", "earliest")

	// Kafka stores a start offset with the next acknowledgement, so the jobs come in several rounds.
	const round = 50
	worker := pipelineClient(s, kgo.ShareGroup(shareGroup), kgo.ConsumeTopics(jobsTopic))
	defer worker.Close()
	for done := 0; done < jobsDone; {
		if done%round == 0 {
			addJobs(s, round)
		}
		jobs := pollJobs(s, worker, wait.Timeout())
		if len(jobs) == 0 {
			s.T.Fatalf("the group has got only %d jobs", done)
		}
		worker.MarkAcks(kgo.AckAccept, jobs...)
		s.Must(worker.FlushAcks(s.Ctx))
		done += len(jobs)
	}
	worker.Close()

	setShareGroupSetting(s, "share.auto.offset.reset", "latest") // the default, with which only the offset helps
	addJobs(s, jobsInAll-jobsDone)
	described, err := s.Admin.DescribeShareGroupOffsets(s.Ctx, shareGroup)
	s.Must(err)
	o, _ := described[shareGroup].Offsets.Lookup(jobsTopic, 0)
	if o.StartOffset < jobsDone-round || o.StartOffset > jobsDone {
		s.T.Fatalf("the group's start offset: %+v", o)
	}
	return o.StartOffset
}

func addJobs(s *fixture.Site, n int) {
	s.T.Helper()
	producer := pipelineClient(s)
	defer producer.Close()

	var jobs []*kgo.Record
	for i := range n {
		jobs = append(jobs, &kgo.Record{Topic: jobsTopic, Value: fmt.Append(nil, "job ", i)})
	}
	s.Must(producer.ProduceSync(s.Ctx, jobs...).FirstErr())
}

func pollJobs(s *fixture.Site, worker *kgo.Client, timeout time.Duration) []*kgo.Record {
	ctx, cancel := context.WithTimeout(s.Ctx, timeout)
	defer cancel()
	return worker.PollFetches(ctx).Records()
}

func setShareGroupSetting(s *fixture.Site, name, value string) {
	s.T.Helper()
	client := pipelineClient(s)
	defer client.Close()

	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: shareGroup,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	resp, err := req.RequestWith(s.Ctx, client)
	s.Must(err)
	s.Must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
	s.Eventually("the broker has "+name, func() (bool, error) { return shareGroupSetting(s, name) == value, nil })
}

func shareGroupSetting(s *fixture.Site, name string) string {
	s.T.Helper()
	client := pipelineClient(s)
	defer client.Close()

	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: shareGroup, ConfigNames: []string{name}},
	}
	resp, err := req.RequestWith(s.Ctx, client)
	s.Must(err)
	s.Must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
	return *resp.Resources[0].Configs[0].Value
}
