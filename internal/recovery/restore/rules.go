package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// rules are the steps of a restore that depend on the broker.
type rules interface {
	// compareLocal reads the directory's own copy of a partition. It returns nil if there is no
	// copy that could be kept.
	compareLocal(l *catalog.Reader) (*localLog, error)
	// accepts reports whether [Options.Gaps] accepts a loss.
	accepts(kind catalog.Kind) bool
	// finalize makes the last changes to a log, and reports whether there is anything to seed.
	finalize(ctx context.Context, l *catalog.Reader) (bool, error)
	// ownsUnknown reports whether the unknown files of a partition are known to belong to this log.
	ownsUnknown(l *catalog.Reader) bool
	// advise adds notes for the operator. It runs after planning, before anything is changed.
	advise(ctx context.Context)
	// seed creates a partition in the staging directory.
	seed(ctx context.Context, l *catalog.Reader, m *bucket.Manifest, o seed.Options) error
	// writeRoot writes the broker's files outside the seeded partitions.
	writeRoot() error

	// predictSeed and predictRoot replace seed and writeRoot in a dry run. They read the same data
	// and add the same findings, but write nothing. seeded maps each partition that would be seeded
	// to the offset after its uploaded segments.
	predictSeed(ctx context.Context, l *catalog.Reader) error
	predictRoot(seeded map[string]uint64) error
}

// chooseRules selects the rules by the volume's manifest, or by the names of its partitions if it
// has no manifest.
func (r *run) chooseRules(names []string) (rules, error) {
	isIggy := func(name string) bool { return catalog.LayoutOf(name) == layout.Iggy }
	switch kind := r.volume.Layout; {
	case kind == layout.Iggy || (kind == "" && slices.ContainsFunc(names, isIggy)):
		return newIggy(r)
	case kind == layout.Generic && r.restoresPartitions() && (len(names) == 0 || slices.ContainsFunc(names, isIggy)):
		return nil, fmt.Errorf("volume %s has the generic layout, for which only a lost .tierfs can be "+
			"recreated: tierfs does not know which other files the application needs. "+
			"The objects in the store are exact copies of the segments; nothing was changed", r.Volume)
	}
	return kafkaRules{r, map[string]bool{}}, r.findUnknown(layout.Kafka, false)
}

// kafkaRules implements rules for Apache Kafka.
type kafkaRules struct {
	*run
	// rebuildsSnapshot has the result of [catalog.Reader.CheckProducerState] for each partition. run.mu
	// guards it.
	rebuildsSnapshot map[string]bool
}

func (k kafkaRules) accepts(kind catalog.Kind) bool { return k.Gaps.accepts(kind) }

func (k kafkaRules) finalize(ctx context.Context, l *catalog.Reader) (bool, error) {
	if l.End() == 0 && len(catalog.Losses(l.Findings())) == 0 {
		return false, nil
	}
	if k.As != "" { // a clone cannot fetch from the original's replicas
		l.IgnoreRunning()
	}
	rebuilds, err := l.CheckProducerState(ctx)
	if err != nil {
		return true, err
	}
	k.mu.Lock()
	k.rebuildsSnapshot[l.Name] = rebuilds
	k.mu.Unlock()

	if l.Tail == nil { // the open transactions of a tail are found while it is downloaded
		if err := l.Transactions.FindOpen(ctx); err != nil {
			return true, err
		}
	}
	return true, k.checkTransactions(ctx, l)
}

func (k kafkaRules) ownsUnknown(l *catalog.Reader) bool {
	return !k.unknownFiles.local && k.volume.OtherTopic(l.Name, l.TopicID) == ""
}

func (k kafkaRules) advise(ctx context.Context) {
	if k.restoresPartitions() {
		k.noteOnlyReplicas()
	}
	isRemoteStorage := func(f catalog.Finding) bool { return f.Kind == catalog.RemoteStorage }
	if slices.ContainsFunc(k.journal.Findings, isRemoteStorage) {
		k.note("Kafka finds the segments in its own remote storage through the topic __remote_log_metadata. " +
			"If no other replica has that topic's records that were not in the store, consumers cannot read those segments")
	}
	if i := slices.IndexFunc(k.logs, func(l *catalog.Reader) bool { return k.rebuildsSnapshot[l.Name] }); i >= 0 {
		k.note("the manifests lack the newest producer snapshot of some partitions, such as %s, because it is above 4 MiB or was unreadable. "+
			"At its first startup, Kafka rebuilds it from the previous snapshot and the last uploaded segment", k.logs[i].Name)
	}

	// An operator's rm may have taken meta.properties and left partitions, or the reverse.
	needsMeta := !k.inUse()
	if k.Older {
		needsMeta = !k.hasMeta
	}
	if k.BrokerOnly && (!needsMeta || k.As != "") {
		k.note("--broker-only has no effect: meta.properties is written only into an empty directory or an older state without it, and not for a clone")
	}
	if needsMeta {
		k.meta = k.metaProperties()
	}
	if k.restoresPartitions() {
		k.reportUnrestored(ctx)
	}
}

func (k kafkaRules) seed(ctx context.Context, l *catalog.Reader, m *bucket.Manifest, o seed.Options) error {
	o.Parent = k.staging
	o.Finish = func(dir int) error { return k.writeUnknownOf(l, dir) }
	if l.Tail != nil {
		o.Active = func(dir int) error { return k.writeTail(ctx, l, o, dir) }
	}
	return seed.Partition(ctx, m, o)
}
