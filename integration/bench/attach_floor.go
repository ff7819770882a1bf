package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
)

// offsetsInterval is the time between two requests for the offsets of a topic that is being loaded.
const offsetsInterval = 50 * time.Millisecond

// sendRequests times the requests that the sharing protocol requires of an attach, without a mount or
// a broker. Each segment needs the PUT of a reference, a LIST, a HEAD, and the GET of its sidecar
// object.
func (a *attachBench) sendRequests(ctx context.Context, store rig.Store) (err error) {
	sidecars := map[string]int64{} // sizes by key
	err = filepath.WalkDir(store.Root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != bucket.SidecarSuffix {
			return err
		}
		info, err := d.Info()
		if err == nil {
			sidecars[path[len(store.Root)+1:]] = info.Size()
		}
		return err
	})
	if err != nil {
		return err
	}
	s, err := dirstore.Open(store.Root)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, s.Close()) }()
	return timeInto(&a.requests, func() error { return referenceAll(ctx, s, sidecars) })
}

// referenceAll sends the requests for the segments whose sidecar objects have these keys and sizes.
func referenceAll(ctx context.Context, s objstore.Store, sidecars map[string]int64) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(64)
	for key, size := range sidecars {
		g.Go(func() error {
			stem := strings.TrimSuffix(key, bucket.SidecarSuffix)
			reference := objstore.BytesBody([]byte(`{"volume":"floor"}`))
			_, put := s.Put(ctx, stem+".0000000000000001.ref", reference, objstore.PutOptions{})
			_, list := s.List(ctx, stem+".", "", objstore.ListOptions{})
			_, head := s.Head(ctx, stem+bucket.LogSuffix)
			_, get := objstore.ReadAll(ctx, s, key, size)
			return errors.Join(put, list, head, get)
		})
	}
	return g.Wait()
}

// loadPlain times how Kafka loads the topic without tierfs.
func (a *attachBench) loadPlain(ctx context.Context) error {
	return a.timePlain(ctx, &a.writing, &a.plain)
}

// loadPlainAgain is the control of loadPlain.
func (a *attachBench) loadPlainAgain(ctx context.Context) error {
	return a.timePlain(ctx, new([]float64), &a.plainAgain)
}

func (a *attachBench) timePlain(ctx context.Context, writing, loading *[]float64) error {
	return a.withBroker(ctx, "", rig.Store{}, func(r *rig.Rig) error {
		if err := timeInto(writing, func() error { return a.writePartitions(r.View()) }); err != nil {
			return err
		}
		return timeInto(loading, func() error { return a.createTopic(ctx, r) })
	})
}

// loadMounted times how Kafka loads local segments through a mount that does not tier them.
func (a *attachBench) loadMounted(ctx context.Context) error {
	store, err := a.newStore()
	if err != nil {
		return err
	}
	return a.withBroker(ctx, a.binary, store, func(r *rig.Rig) error {
		if _, err := r.Daemon.Do(ctx, "pause", r.View()); err != nil {
			return err
		}
		// The kernel must not know the files yet, as after an attach, so they bypass the mount.
		if err := a.writePartitions(r.BackingPath()); err != nil {
			return err
		}
		return timeInto(&a.mounted, func() error { return a.createTopic(ctx, r) })
	})
}

// writePartitions writes the topic's directories into a log directory, and makes them durable.
func (a *attachBench) writePartitions(dir string) error {
	files := archivedPartition()
	var g errgroup.Group
	g.SetLimit(runtime.NumCPU())
	for p := range a.partitions {
		g.Go(func() error { return writeFiles(filepath.Join(dir, archiveDir(p)), files) })
	}
	err := g.Wait()
	unix.Sync()
	return err
}

// createTopic creates the topic over its directories, and waits until the broker serves it.
func (a *attachBench) createTopic(ctx context.Context, r *rig.Rig) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(r.Bootstrap()))
	if err != nil {
		return err
	}
	defer client.Close()
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: archiveTopic, NumPartitions: int32(a.partitions), ReplicationFactor: 1}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(response.Topics[0].ErrorCode); err != nil {
		return err
	}
	return a.awaitOffsets(ctx, r)
}

// awaitOffsets waits until the broker serves all partitions, and checks their end offsets. It asks the
// broker directly, because a client's cache of the metadata would add up to five seconds.
func (a *attachBench) awaitOffsets(ctx context.Context, r *rig.Rig) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(r.Bootstrap()))
	if err != nil {
		return err
	}
	defer client.Close()
	topic := kmsg.ListOffsetsRequestTopic{Topic: archiveTopic}
	for p := range int32(a.partitions) {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = append(request.Topics, topic)
	ctx, cancel := context.WithTimeoutCause(ctx, 2*time.Minute, errors.New("the broker has not loaded all partitions in two minutes"))
	defer cancel()
	return until(ctx, offsetsInterval, func() (bool, error) {
		response, err := request.RequestWith(ctx, client.SeedBrokers()[0])
		if err != nil {
			return false, err
		}
		for _, p := range response.Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return false, nil
			}
			if p.Offset != attachSegments {
				return false, fmt.Errorf("partition %d ends at offset %d instead of %d", p.Partition, p.Offset, attachSegments)
			}
		}
		return true, nil
	})
}
