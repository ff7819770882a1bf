package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"text/tabwriter"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/restore"
)

// listedVolume is one line of the list of volumes.
type listedVolume struct {
	Volume     string    `json:"volume"`
	Node       string    `json:"node,omitempty"`
	Cluster    string    `json:"cluster,omitempty"`
	Clone      bool      `json:"clone,omitempty"`
	LastSeen   time.Time `json:"last_seen"`
	Partitions int       `json:"partitions"`
	Segments   int64     `json:"segments"`
	Bytes      int64     `json:"bytes"`
}

// listVolumes prints the volumes in a store, or the one that the options name.
func (p *program) listVolumes(ctx context.Context, o restore.Options, asJSON bool) error {
	c, err := volumesIn(ctx, o)
	if err != nil {
		return err
	}
	usage, err := c.Usage(ctx)
	if err != nil {
		return err
	}
	var all []listedVolume
	for _, v := range c.Volumes() {
		if u := usage[v.Name]; o.Volume == "" || o.Volume == v.Name {
			all = append(all, listedVolume{v.Name, v.Node, v.Cluster, v.Clone(), v.Seen, u.Partitions, u.Segments, u.Bytes})
		}
	}
	if len(all) == 0 {
		return fmt.Errorf("%s has no volume %s; omit --volume to list the volumes", o.Location, o.Volume)
	}
	if asJSON {
		return json.NewEncoder(p.stdout).Encode(all)
	}
	table := tabwriter.NewWriter(p.stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "VOLUME\tNODE\tCLUSTER\tLAST SEEN\tPARTITIONS\tSEGMENTS\tSIZE")
	for _, v := range all {
		clone := ""
		if v.Clone {
			clone = "\t(a clone)"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%d\t%s%s\n", v.Volume, cmp.Or(v.Node, "-"), cmp.Or(v.Cluster, "-"), ago(v.LastSeen), v.Partitions, v.Segments, human.Size(v.Bytes), clone)
	}
	return table.Flush()
}
