package clusterstate

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/human"
)

func TestUndoCommand(t *testing.T) {
	advice := human.Advice{Store: "s3://b/p", BootstrapServers: "k:9092"}
	change := Change{Topic: "orders", Before: time.Date(2026, 3, 1, 11, 0, 0, 1_500_000, time.FixedZone("", 3600))}
	const want = "tierfs attach --from s3://b/p --bootstrap-server k:9092 --cluster 'a b' --topic orders --at 2026-03-01T10:00:00.001Z " +
		"--rename orders=orders-20260301-100000 --topic-config retention.ms=-1 --topic-config retention.bytes=-1 --skip-groups"
	if got := change.UndoCommand(advice, "a b"); got != want {
		t.Errorf("got %s", got)
	}
	_, rest, _ := strings.Cut(Change{Topic: strings.Repeat("x", maxTopicName)}.UndoCommand(advice, "c"), "=")
	if name, _, _ := strings.Cut(rest, " "); len(name) != maxTopicName {
		t.Errorf("the new name is %s", name)
	}
}
