package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/mountinfo"
)

// deletedMark is what the kernel adds to the path of a program whose file was replaced or removed.
const deletedMark = " (deleted)"

// upgradeAll hands over every mount of this machine whose daemon was started from the path of this binary. Daemons from other
// paths are somebody else's choice. It goes on after a failure, and fails at the end.
func (p *program) upgradeAll(ctx context.Context) error {
	binary, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err
	}
	mounts, err := mountinfo.Mounts()
	if err != nil {
		return err
	}
	asked := make(map[string]bool) // bind mounts have the same source
	var failed error
	for _, m := range mounts {
		if m.Type != mountinfo.FSType || asked[m.Source] {
			continue
		}
		asked[m.Source] = true
		if err := p.upgradeOwn(ctx, admin.NewClient(p.runDir, m.Source), binary); err != nil {
			fmt.Fprintf(p.stderr, "tierfs: %s: %s\n", m.Point, human.OneLine(err))
			failed = errFound
		}
	}
	return failed
}

// upgradeOwn hands one mount over if its daemon was started from the path of binary.
func (p *program) upgradeOwn(ctx context.Context, c *admin.Client, binary string) error {
	ctx, cancel := context.WithTimeout(ctx, takeoverPatience)
	defer cancel()
	s, err := c.Status(ctx, false)
	switch {
	case err != nil:
		return err
	case strings.TrimSuffix(s.Binary, deletedMark) != binary:
		fmt.Fprintf(p.stdout, "%s: skipped, because it runs a different binary, %s\n", s.Mountpoint, s.Binary)
		return nil
	}
	return p.upgrade(ctx, c, binary)
}
