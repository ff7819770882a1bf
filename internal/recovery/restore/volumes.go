package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/human"
)

// openCatalog opens the catalog of a store. It fails if the store has no volume.
func openCatalog(ctx context.Context, o Options) (*catalog.Catalog, error) {
	c, err := catalog.Open(ctx, catalog.Options{Store: o.Store, Prefix: o.Prefix, SharePrefix: o.SharePrefix})
	if err == nil && len(c.Volumes()) == 0 {
		err = catalog.NoVolumesError(o.Location, o.Prefix)
	}
	return c, err
}

// OnlyVolume returns the name of the only volume in a store. The clone that o.As names does not
// count if there are other volumes.
func OnlyVolume(ctx context.Context, o Options) (string, error) {
	c, err := openCatalog(ctx, o)
	if err != nil {
		return "", err
	}
	volumes := c.Volumes()
	if len(volumes) > 1 {
		volumes = slices.DeleteFunc(volumes, func(v *catalog.Volume) bool { return v.Name == o.As })
	}
	if len(volumes) > 1 {
		return "", human.Usage(fmt.Errorf("%s has %d volumes; choose one with --volume; `tierfs restore --from STORE` lists them", o.Location, len(volumes)))
	}
	return volumes[0].Name, nil
}

// suggestVolume helps an operator who has guessed a name, where the names are generated.
func (r *run) suggestVolume() string {
	id, intact, _ := backing.IdentityOf(r.Root) // without an identity, the store's list remains
	if intact && !r.Absent && r.catalog.Volume(id.Name) != nil {
		return ", and the directory is volume " + id.Name + ", so omit --volume"
	}

	const few = 5
	var names []string
	for _, v := range r.catalog.Volumes() {
		names = append(names, fmt.Sprintf("%s (%s)", v.Name, v.Broker()))
	}
	if len(names) == 0 || len(names) > few {
		return ""
	}
	return ", only " + strings.Join(names, ", ")
}

// ListedVolume is one line of the list of volumes.
type ListedVolume struct {
	Volume     string    `json:"volume"`
	Node       string    `json:"node,omitempty"`
	Cluster    string    `json:"cluster,omitempty"`
	Clone      bool      `json:"clone,omitempty"`
	LastSeen   time.Time `json:"last_seen"`
	Partitions int       `json:"partitions"`
	Segments   int64     `json:"segments"`
	Bytes      int64     `json:"bytes"`
}

// ListVolumes returns the volumes in a store, or the one that the options name.
func ListVolumes(ctx context.Context, o Options) ([]ListedVolume, error) {
	c, err := openCatalog(ctx, o)
	if err != nil {
		return nil, err
	}
	usage, err := c.Usage(ctx)
	if err != nil {
		return nil, err
	}
	var all []ListedVolume
	for _, v := range c.Volumes() {
		if u := usage[v.Name]; o.Volume == "" || o.Volume == v.Name {
			all = append(all, ListedVolume{v.Name, v.Node, v.Cluster, v.Clone(), v.Seen, u.Partitions, u.Segments, u.Bytes})
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s has no volume %s; omit --volume to list the volumes", o.Location, o.Volume)
	}
	return all, nil
}
