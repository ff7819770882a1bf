package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/cmd/tierfs/bench"
	"github.com/tierfs/tierfs/fs/bucketfs"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
)

// Only returns the mount point of the only tierfs mount in a mount table.
func Only(table []mountinfo.Mount) (string, error) {
	points := Points(table)
	readOnly := slices.IndexFunc(table, func(m mountinfo.Mount) bool { return m.Type == bucketfs.FSType })
	switch {
	case len(points) == 1:
		return points[0], nil
	case len(points) > 1:
		return "", fmt.Errorf("there are %d tierfs mounts; name one of them: %s", len(points), strings.Join(points, ", "))
	case readOnly >= 0:
		return "", fmt.Errorf("this machine has only read-only mounts, which have no daemon; to unmount one, run `tierfs unmount %s`", table[readOnly].Point)
	}
	return "", errors.New("no tierfs is mounted on this machine; see `tierfs help mount`")
}

// Points returns one mount point for each tierfs mount, except the scratch mount of a
// running `tierfs bench`. A bind mount has the same source as its original, which precedes it in
// the table.
func Points(table []mountinfo.Mount) (points []string) {
	seen := make(map[string]bool)
	for _, m := range table {
		if m.Type == mountinfo.FSType && !bench.IsScratchMount(m.Point) &&
			!seen[m.Source] && !slices.Contains(points, m.Point) {
			points = append(points, m.Point)
			seen[m.Source] = true
		}
	}
	return points
}

// ErrInsideMount is the usage error for a path below a mount point where a whole mount is meant.
var ErrInsideMount = errors.New("is inside a mount; name the mount point itself")

// Connect returns a client of the daemon that serves a mount point.
func Connect(runDir, point string) (*admin.Client, error) {
	client, subpath, err := admin.Connect(runDir, point)
	if err == nil && subpath != "" {
		return nil, human.Usage(fmt.Errorf("%s %w", point, ErrInsideMount))
	}
	return client, err
}

// Serves reports whether a running daemon serves the backing directory dir at the mount point.
func Serves(ctx context.Context, runDir, dir, point string) bool {
	m, ok, err := mountinfo.At(point)
	if err != nil || !ok || m.Type != mountinfo.FSType {
		return false
	}
	s, err := admin.NewClient(runDir, m.Source).Status(ctx, false)
	if err != nil {
		return false
	}
	dir, err = mountinfo.Clean(dir)
	return err == nil && dir == s.Source
}
