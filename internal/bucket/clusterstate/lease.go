package clusterstate

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
)

// Lease names the mount that reads a cluster's state and writes its points. That mount replaces the
// lease in every interval. The lease only saves work: any number of mounts may write points at the
// same time, and no recovery reads it.
type Lease struct {
	Volume  string        `json:"volume"` // the name of the writer's volume
	Series  Series        `json:"series,string"`
	Written time.Time     `json:"written"`    // by the writer's clock
	Timeout time.Duration `json:"timeout_ns"` // after Written, until another mount steps in
	// Saved is when the state in the volume's object was captured. Topics counts its existing
	// topics, and Groups the groups with offsets in them.
	Saved  time.Time `json:"saved"`
	Topics int       `json:"topics"`
	Groups int       `json:"groups"`
	// KeepDeleted is the writer's backup.keep_deleted, and History its longest history of any topic. A
	// mount with a longer one steps in.
	KeepDeleted time.Duration `json:"keep_deleted_ns"`
	History     time.Duration `json:"history_ns"`
	Progress
}

// Progress says whether recovery points are being written, and which accidents they show.
type Progress struct {
	// Point is when the state of the newest point was captured, or zero.
	Point time.Time `json:"point,omitzero"`
	// Delay says why the next point waits, or why the newest one lacks a partition. It is empty if
	// neither is the case. Delayed is when that began.
	Delay   string    `json:"delay,omitempty"`
	Delayed time.Time `json:"delayed,omitzero"`
	// Accidents are the changes for which [Change.IsReported] is true, the newest first and
	// without their Settings. MoreAccidents counts those that did not fit.
	Accidents     []Change `json:"accidents,omitempty"`
	MoreAccidents int      `json:"more_accidents,omitempty"`
	// OtherClusterSeen is the time of the last point of another cluster with this id that has run at the same
	// time, or zero. OtherCluster is that point's [Point.Bootstrap].
	OtherClusterSeen time.Time `json:"other_cluster_seen,omitzero"`
	OtherCluster     string    `json:"other_cluster,omitempty"`
}

var leaseFormat = bucket.EnvelopeFormat{Version: 1, MaxStored: 64 << 10, MaxPlain: 64 << 10, Corrupt: ErrCorrupt, Newer: ErrNewer}

// WriteLease creates or replaces the lease of a cluster.
func WriteLease(ctx context.Context, store *bucket.Bucket, prefix, cluster string, l *Lease) error {
	return leaseFormat.Put(ctx, store, bucket.LeaseKey(prefix, cluster), l)
}

// ReadLease returns the lease of a cluster. The error wraps [objstore.ErrNotFound] if there is none.
func ReadLease(ctx context.Context, store *bucket.Bucket, prefix, cluster string) (*Lease, error) {
	return bucket.GetEnvelope(ctx, leaseFormat, store, bucket.LeaseKey(prefix, cluster), 0, decodeLease)
}

func decodeLease(b []byte) (*Lease, error) {
	var l Lease
	if err := leaseFormat.Decode(b, &l); err != nil {
		return nil, err
	}
	if !bucket.ValidName(l.Volume) {
		return nil, fmt.Errorf("%w: the lease names no volume", ErrCorrupt)
	}
	return &l, nil
}
