package health

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

var now = time.Date(2026, 12, 20, 3, 0, 0, 0, time.UTC)

// healthyStatus returns the status of a healthy mount that has run for a day.
func healthyStatus() *status.Status {
	return &status.Status{
		Source: "/var/lib/kafka", Mountpoint: "/var/lib/kafka", Layout: "kafka", Started: now.Add(-24 * time.Hour), Owner: true,
		Supervisor: status.Supervisor{Kind: "process"}, Store: status.Store{Location: "s3://logs/kafka-1", Reachable: true},
		Disk:  status.Disk{Size: 1000 << 30, Used: 500 << 30, Available: 500 << 30, HighPercent: 90, LowPercent: 80},
		Bytes: map[string]int64{"local": 400 << 30}, NotEvictableBytes: map[string]int64{}, WaitingSince: map[string]time.Time{},
		Cache: status.Cache{Budget: 4 << 30},
	}
}

// problemCases maps each problem code to a change that causes only that problem, and to text that the
// problem and its remedy must contain.
var problemCases = map[string]struct {
	change func(s *status.Status)
	words  string
}{
	"disk-failed": {func(s *status.Status) { s.Disk.Failure, s.BrokerStopped = "input/output error", true },
		"has failed|input/output error|dmesg"},
	"disk-stalled": {func(s *status.Status) { s.Disk.StalledSince, s.StaleSeconds = now.Add(-time.Hour), 3600 },
		"has stalled|thaw|Do not restart"},
	"disk-full": {func(s *status.Status) { s.Disk.Full, s.Disk.FullWhy = true, "no space left on device" },
		"writes fail|no space left on device|tierfs evict --all /var/lib/kafka|400 GiB"},
	"store-away": {func(s *status.Status) {
		s.Store = status.Store{Location: "s3://logs/kafka-1", Error: "access denied", Cause: "auth", Since: now.Add(-time.Minute)}
	}, "s3://logs/kafka-1 rejects the credentials|access denied|check the credentials"},
	"not-owner": {func(s *status.Status) { s.Owner, s.Disowned, s.OwnerWhy = false, true, "it is a copy" }, "it is a copy|tierfs take-ownership /var/lib/kafka"},
	"uploads-fail": {func(s *status.Status) {
		s.UploadStalled, s.UploadStalledWhy, s.UploadLagBytes = true, "orders-0: too large", 1<<30
	}, "1.0 GiB|orders-0: too large"},
	"reads-fail": {func(s *status.Status) {
		s.FailedReads.Unreadable = status.ReadSeries{Reads: 3, Last: now, File: "/var/lib/kafka/a-0/0.log", Error: "bad object"}
	}, "a-0/0.log|bad object|tierfs check --deep|ends five minutes after"},
	"reads-slow":          {timeouts(time.Minute, 0, "remote data is unavailable after 300ms"), "store is slow|unavailable after 300ms|latency"},
	"few-handlers":        {func(s *status.Status) { s.BusyHandlers = 8 }, "all 8 request handlers|num.io.threads=16"},
	"format-untested":     {func(s *status.Status) { s.UntestedFormat = "IGGY-9" }, "IGGY-9|not been tested|docs/iggy.md"},
	"startup-needs-store": {func(s *status.Status) { s.StartupError = "a-0/0.log: timeout" }, "a-0/0.log: timeout|restart"},
	"segments-lost":       {func(s *status.Status) { s.Quarantined = 1 }, "1 segment:|tierfs check /var/lib/kafka"},
	"segments-damaged": {func(s *status.Status) {
		s.Damaged = []status.Damaged{{Partition: "a-0", Segments: 2, First: "0.log"}, {Partition: "b-1", Segments: 1, BrokerMustStop: true}}
	}, "3 segments|a-0|b-1|stop the broker|tierfs check --repair /var/lib/kafka|a-0/0.log"},
	"reads-failed":       {oneFailedRead(time.Minute, objstore.ErrNotFound), "an object is missing|a-0/0.log|tierfs check"},
	"housekeeping-fails": {logged("housekeeping", 0), "missing objects|tierfs probe|err=refused"},
	"removed-files":      {logged("removed-files", time.Minute), "not by the broker|restore --older|tierfs attach"},
	"needs-attention":    {logged("manifests", time.Minute), "cannot work|err=refused"},
	"seeding-fails": {func(s *status.Status) {
		s.Seeding = &status.Seeding{LastFailure: &status.CopiedReplica{Partition: "orders-0", Time: now, Reason: "timeout", Detail: "not ready"}}
	}, "orders-0|not ready|tierfs seed --reassignment PLAN /var/lib/kafka|kafka.auto_seed_timeout"},
	"bootstrap-local": {func(s *status.Status) { s.Seeding = &status.Seeding{SuggestedBootstrap: "localhost:9092,kafka-2:9092"} },
		`disk replacement|kafka.bootstrap_servers = "localhost:9092,kafka-2:9092"`},
	"objects-missing": {func(s *status.Status) { s.Missing, s.MissingFirst = 2, "orders-0/7" },
		"2 objects|orders-0/7|older versions|tierfs check /var/lib/kafka"},
	"partition-fenced": {func(s *status.Status) { s.Fenced = []string{"0.fenced.0"} }, ".fenced.|tierfs check /var/lib/kafka"},
	"cluster-id-shared": {func(s *status.Status) { s.Kafka = &status.KafkaConnection{Captured: now, OtherCluster: "staging:9092"} },
		"staging:9092|new id"},
	"segments-set-aside": {func(s *status.Status) { s.SetAside = []string{"a-0/tierfs-gaps/7-9"} },
		"1 offset gap|a-0/tierfs-gaps/7-9|only copy"},
	"disk-too-slow": {func(s *status.Status) {
		s.UploadThroughput = &status.Throughput{Ingest: 100 << 20, Upload: 25 << 20, Limit: "disk", FallingBehind: true}
	}, "100 MiB/s|25 MiB/s|throughput or IOPS"},
	"disk-high": {func(s *status.Status) {
		s.Disk.Used, s.Disk.Available, s.NotEvictableBytes["active"] = 950<<30, 50<<30, 400<<30
	}, "95 %|disk_high_percent = 90|400 GiB of segments are being written"},
	"compacted-evicted": {func(s *status.Status) { s.Overflowing = []string{"a-0", "b-0"} },
		"2 compacted partitions, such as a-0|last resort|tierfs rehydrate --topic TOPIC /var/lib/kafka|evict_compacted = true"},
	"paused":                 {func(s *status.Status) { s.Paused = true }, "tierfs resume /var/lib/kafka"},
	"uploads-behind":         {waiting("not uploaded yet"), "uploads are behind|1.0 GiB|no limit has lasted"},
	"recovery-point":         {waiting("recovery point"), "recovery point|stop the broker cleanly"},
	"high-watermark":         {waiting("high watermark"), "replicas|--under-replicated-partitions"},
	"checkpoints-unreadable": {waiting("checkpoints cannot be read"), "checkpoint"},
	"objects-archived":       {func(s *status.Status) { s.NotEvictableBytes["its object is in an archive class"] = 1 << 30 }, "lifecycle rule|1.0 GiB"},
	"partition-file":         {func(s *status.Status) { s.NotEvictableBytes["its .tierfs-partition cannot be read"] = 1 << 30 }, ".tierfs-partition|backup"},
	"memory-limit": {func(s *status.Status) {
		s.Host = status.Host{MemoryLimit: 160 << 20, MemoryLimitFile: "/g/memory.max", MemoryNeeds: status.NeedsTakeover}
	}, "160 MiB|/g/memory.max|tierfs reload --restart /var/lib/kafka"},
	"sys-read-only": {func(s *status.Status) {
		s.Host.SysReadOnly = true
	}, "write-back|read-ahead|--privileged|remount,rw"},
	"clock-wrong": {func(s *status.Status) { s.Host.ClockSkewSeconds = -7200.2 }, "2h0m0s behind the store's|timedatectl"},
	"backup-behind": {func(s *status.Status) {
		s.Backup = &status.Backup{State: "on", IntervalSeconds: 60, AgeSeconds: 600, Oldest: "orders-0", Error: "too large"}
	}, "orders-0|10m0s|too large"},
	"backup-incomplete": {func(s *status.Status) {
		s.BackupExcluded = []status.Exclusion{{Topics: "orders", Cause: "rehydrate --off"}}
	}, "orders|tiered_storage = false"},
	"backup-fails": {func(s *status.Status) { s.Backup = &status.Backup{State: "unsupported", Error: "the layout iggy"} }, "only Kafka|backup.enabled off|the layout iggy"},
	"kafka-connection": {func(s *status.Status) {
		s.Kafka = &status.KafkaConnection{BootstrapServers: "kafka-1:9092", Cause: "connection", Error: "refused", Since: now.Add(-time.Hour)}
	}, "kafka-1:9092|refused|kafka.command_config"},
	"records-lost": {func(s *status.Status) {
		s.LostRecords = []status.LostRecords{
			{Topic: "orders", Description: "orders lost 9 of its 10 offsets", Since: now, RecoverableUntil: now.Add(time.Hour), Command: "tierfs attach --at"},
			{Topic: "carts"},
		}
		s.MoreLostRecords = 3
	}, "orders lost 9|until 2026-12-20T04:00Z|earlier losses: carts|`tierfs attach --at`|topics --from s3://logs/kafka-1 --history` lists 4 more"},
	"point-delayed": {func(s *status.Status) {
		s.Kafka = &status.KafkaConnection{Captured: now, PointDelay: "the transaction at offset 7 of out-0 is open", PointDelayed: now.Add(-time.Hour)}
	}, "out-0|find-hanging --topic out`"},
	"broker-limits": {func(s *status.Status) {
		s.BrokerLimits = &status.BrokerLimits{Segments: 8000, OtherFiles: 1000, FileLimit: 10_000, MappingLimit: 65_530}
	}, "8,000 segments|9,000 open files (90 %|LimitNOFILE=1048576|segment.bytes"},
	"broker-down": {func(s *status.Status) { s.BrokerStopped = true }, "no broker has the log directory open|start it|offline"},
	"stray-partitions": {func(s *status.Status) {
		s.Strays = []status.Stray{{Path: "a-0.1-stray", RemoteBytes: 1 << 30}, {Path: "a-1.2-stray", RemoteBytes: 2 << 30}}
	}, "2 stray partition directories|a-0.1-stray, a-1.2-stray|3.0 GiB of that data are only in the store|removing it deletes its objects"},
	"replicas-diverged": {func(s *status.Status) {
		s.VolumeName = "kafka-1"
		s.Shared.Diverged = []status.Diverged{
			{Partition: "a-0", Ratio: 3, Cause: "jitter"},
			{Partition: "b-0", Ratio: 2, Cause: "replica", Volume: "kafka-1"},
			{Partition: "c-0", Ratio: 2, Cause: "replica", Volume: "kafka-3"},
		}
	}, "3 partitions (a-0, b-0, c-0)|3.0 copies|a-0: every replica differs, probably because segment.jitter.ms|" +
		"b-0: this broker's replica|c-0: the replica on volume kafka-3|retention emptied|DeleteRecords|Kafka 3.9|tierfs realign|docs/reference/sharing.md"},
	"silent-volumes": {func(s *status.Status) {
		s.SilentVolumes = []status.SilentVolume{{Name: "kafka-3", Since: now.Add(-25 * time.Hour), PinnedBytes: 1 << 30}}
	}, "1 volume |kafka-3 pins 1.0 GiB|tierfs gc --from s3://logs/kafka-1 kafka-3`"},
	"encryption-key": {func(s *status.Status) {
		s.Encryption = &status.Encryption{State: "on", Error: "no such file"}
	}, "missing or wrong|nothing is uploaded|encryption.identity_file|reload|no such file"},
	"identity-lost": {func(s *status.Status) {
		s.Risks, s.Disk.Growth = []status.Risk{{Code: "identity-lost", Loss: true, Problem: "no key", Fix: "find it"}}, 50<<20
	}, `no key; eviction has stopped|full in about 2 hours|find it|"identity-lost" to retention.accept_risks`},
	"recovery-fails": {func(s *status.Status) {
		s.Risks = []status.Risk{{Code: "recovery-fails", Topics: []string{"orders"}, Problem: "no listing", Fix: "probe"}}
	}, "no listing; eviction of orders is suspended until the disk is 90 % full"},
	"lifecycle-loss": {func(s *status.Status) {
		s.Risks = []status.Risk{{Code: "lifecycle-loss", Loss: true, Topics: []string{"orders"}, Problem: "a rule", Fix: "remove it"}}
	}, "a rule; eviction of orders has stopped|remove it"},
	"lifecycle-doubt": {func(s *status.Status) {
		s.Risks = []status.Risk{{Code: "lifecycle-doubt", Topics: []string{"orders"}, Problem: "a rule", Fix: "remove it"}}
	}, "a rule; eviction of orders is suspended|remove it"},
	"risk-accepted": {func(s *status.Status) {
		s.Risks = []status.Risk{{Code: "identity-lost", Loss: true, Accepted: true, Problem: "no key", Fix: "find it"}}
	}, "eviction continues|no key|find it"},
	"encryption-settings": {func(s *status.Status) {
		s.Encryption = &status.Encryption{State: "off", Warning: "set encryption.identity_file"}
	}, "in the clear|encryption.identity_file"},
	"settings-not-applied": {func(s *status.Status) {
		s.ReloadError = "cache.sise is not a setting"
	}, "could not be applied|ConfigMap|cache.sise"},
	"rule-idle":   {func(s *status.Status) { s.IdleRules = []string{"orders-*"} }, "orders-*|reload|--topics"},
	"cache-disk":  {func(s *status.Status) { s.Cache.Degraded = true }, "disk fails|cache.path"},
	"cache-small": {func(s *status.Status) { s.Cache.RefetchedBytes, s.Cache.WantedBytes = 2<<30, 9<<30 }, "2.0 GiB|cache.size to 9.0 GiB"},
	"no-holder":   {func(s *status.Status) { s.Supervisor.Kind = "none" }, "the daemon dies"},
}

// TestLastSegmentsOfIggy checks that the explanation of a full disk refers to Iggy's settings if
// the broker is Iggy.
func TestLastSegmentsOfIggy(t *testing.T) {
	s := healthyStatus()
	s.Layout = "iggy"
	problemCases["disk-high"].change(s)
	if found := Problems(s, now); len(found) != 1 || !strings.Contains(found[0].Fix, "segment_size") {
		t.Errorf("got %+v", found)
	}
}

func TestActiveSegmentsFillTheDisk(t *testing.T) {
	s := healthyStatus()
	problemCases["disk-high"].change(s)
	s.RollAdvice = "a shorter segment.ms would save about 1 GiB on orders"
	if found := Problems(s, now); len(found) != 1 || !strings.Contains(found[0].Fix, s.RollAdvice) {
		t.Errorf("got %+v", found)
	}
}

// TestFencedPartitionsAreNamed checks that the problem lists the paths of fenced partitions, and
// stays short if there are many.
func TestFencedPartitionsAreNamed(t *testing.T) {
	for want, dirs := range map[string][]string{
		"1 partition are set aside (/var/lib/kafka/0.fenced.0)": {"0.fenced.0"},
		"/var/lib/kafka/2.fenced.0 and 2 more)":                 {"0.fenced.0", "1.fenced.0", "2.fenced.0", "3.fenced.0", "4.fenced.0"},
	} {
		s := healthyStatus()
		s.Fenced = dirs
		if found := Problems(s, now); len(found) != 1 || !strings.Contains(found[0].Problem, want) {
			t.Errorf("got %+v, want %q", found, want)
		}
	}
}

func waiting(why string) func(s *status.Status) {
	return func(s *status.Status) {
		s.NotEvictableBytes[why], s.WaitingSince[why] = 1<<30, now.Add(-2*time.Hour)
		s.UploadLagBytes, s.UploadTrend = 1<<30, "steady"
	}
}

// Each cause is reported as exactly one problem, with its remedy.
func TestProblems(t *testing.T) {
	if found := Problems(healthyStatus(), now); found == nil || len(found) > 0 {
		t.Errorf("a healthy mount: %#v", found)
	}
	for _, kind := range Kinds() {
		code := kind.Code
		t.Run(code, func(t *testing.T) {
			s, is := healthyStatus(), problemCases[code]
			if is.change == nil {
				t.Fatal("no test makes a mount sick in that way")
			}
			is.change(s)
			found := Problems(s, now)
			if len(found) != 1 || found[0].Code != code {
				t.Fatalf("got %+v", found)
			}
			text := found[0].Problem + "\n" + found[0].Fix
			whole := text + found[0].Detail
			for word := range strings.SplitSeq(is.words, "|") {
				if !strings.Contains(whole, word) {
					t.Errorf("%q is not in:\n%s", word, whole)
				}
			}
			if found[0].Fix == "" || strings.Count(text, "\n") != 1 {
				t.Errorf("not a line each:\n%s", text)
			}
		})
	}
}

// Problems with a common cause are reported once, and transient conditions are not reported.
func TestOnlyCauses(t *testing.T) {
	for name, c := range map[string]struct {
		change func(s *status.Status)
		want   []string
	}{
		"an unreachable store makes uploads fail": {func(s *status.Status) {
			problemCases["store-away"].change(s)
			problemCases["uploads-fail"].change(s)
			waiting("not uploaded yet")(s)
		}, []string{"store-away"}},
		"one failed request": {func(s *status.Status) { s.Store = status.Store{Error: "reset", Since: now.Add(-time.Second)} }, nil},
		"not asked yet":      {func(s *status.Status) { s.Store, s.Owner = status.Store{Error: "not asked yet"}, false }, nil},
		"no response yet, and nothing is evicted": {func(s *status.Status) {
			s.Started, s.Store = now, status.Store{Error: "reset", Since: now}
		}, nil},
		"no response yet, and segments are evicted": {func(s *status.Status) {
			s.Started, s.Store, s.Segments = now, status.Store{Error: "reset", Since: now}, map[string]int64{"remote": 1}
		}, []string{"store-away"}},
		"a checkpoint that is due": {func(s *status.Status) {
			s.WaitingSince["recovery point"] = now.Add(-time.Minute)
		}, nil},
		"a first mount of old segments": {func(s *status.Status) {
			s.Started = now.Add(-time.Minute)
			waiting("not uploaded yet")(s)
		}, nil},
		"a read that failed an hour ago": {func(s *status.Status) {
			s.FailedReads.Unreadable = status.ReadSeries{Reads: 1, Last: now.Add(-time.Hour)}
		}, nil},
		"one read that timed out":  {timeouts(0, 0, "timeout"), []string{"reads-failed"}},
		"timeouts that have ended": {timeouts(time.Hour, 5*time.Minute, "timeout"), nil},
		"reads that are denied":    {timeouts(time.Minute, 0, "get k: access denied"), []string{"reads-fail"}},
		"timeouts of an outage": {func(s *status.Status) {
			problemCases["store-away"].change(s)
			problemCases["reads-slow"].change(s)
		}, []string{"store-away"}},
		"a broker that is down for hours": {func(s *status.Status) {
			s.SilentVolumes = []status.SilentVolume{{Name: "kafka-3", Since: now.Add(-5 * time.Hour), Unmounted: true, PinnedBytes: 1 << 30}}
		}, nil},
		"a silent volume that pins nothing": {func(s *status.Status) {
			s.SilentVolumes = []status.SilentVolume{{Name: "kafka-3", Since: now.Add(-48 * time.Hour), Counted: now}}
		}, nil},
		"a silent volume in a store that is too large to count": {func(s *status.Status) {
			s.SilentVolumes = []status.SilentVolume{{Name: "kafka-3", Since: now.Add(-48 * time.Hour)}}
		}, []string{"silent-volumes"}},
		"a purge of yesterday": {func(s *status.Status) {
			s.LostRecords = []status.LostRecords{{Since: now.Add(-25 * time.Hour), RecoverableUntil: now.Add(time.Hour)}}
		}, nil},
		"errors come before warnings": {func(s *status.Status) {
			s.Paused, s.Quarantined = true, 1
		}, []string{"segments-lost", "paused"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := healthyStatus()
			c.change(s)
			var codes []string
			for _, p := range Problems(s, now) {
				codes = append(codes, p.Code)
			}
			if !slices.Equal(codes, c.want) {
				t.Errorf("got %q, want %q", codes, c.want)
			}
		})
	}
}

// timeouts has reads fail for an unavailable store between two times in the past.
func timeouts(first, last time.Duration, why string) func(*status.Status) {
	return func(s *status.Status) {
		s.FailedReads = status.FailedReads{Reads: 2, Last: now.Add(-last)}
		s.FailedReads.Unavailable = status.ReadSeries{Reads: 2, Since: now.Add(-first), Last: now.Add(-last), Error: why}
	}
}

// An operator who sees a code in an alert finds its section.
func TestEachProblemIsInTheDocs(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/problems.md")
	if err != nil {
		t.Fatal(err)
	}
	var sections, codes []string
	for _, m := range regexp.MustCompile(`(?m)^### (.*)$`).FindAllSubmatch(page, -1) {
		sections = append(sections, string(m[1]))
	}
	for _, kind := range Kinds() {
		if !slices.Contains(codes, kind.Code) {
			codes = append(codes, kind.Code)
		}
	}
	if !slices.Equal(sections, codes) {
		t.Errorf("docs/reference/problems.md has the sections\n%s\nwant\n%s", sections, codes)
	}
}

// Commands can be copied, whatever the path.
func TestQuoted(t *testing.T) {
	for path, want := range map[string]string{"/var/lib/kafka": "/var/lib/kafka", "/a b": "'/a b'", "/it's": `'/it'\''s'`, "/$(x)": "'/$(x)'"} {
		if got := human.ShellQuote(path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

func TestAdviceForTimeLimit(t *testing.T) {
	s := healthyStatus()
	s.UploadStalled, s.UploadStalledWhy = true, status.CutAtTimeLimit
	if got := Problems(s, now); len(got) != 1 || !regexp.MustCompile("proxy.*busy disk").MatchString(got[0].Fix) {
		t.Errorf("got %+v", got)
	}
}
