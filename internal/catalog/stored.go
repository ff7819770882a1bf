package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// StoredUpload is a segment's object that the listings of a partition have shown. Topics of one name have
// their objects in the same folders, and an attached topic uses those of its source.
type StoredUpload struct {
	ID   marker.UploadID
	Size int64
	Use  Use
}

// Use says what an upload is to a topic. The higher value is the stronger claim.
type Use uint8

const (
	// InFolder is for an upload that only has the partition's name, such as one that is pending deletion.
	InFolder Use = iota
	// Borrowed is for the upload of another topic, which an attached topic or a clone reads.
	Borrowed
	// Own is for an upload of the topic's log or history.
	Own
)

// storedUploads returns [Log.Uploads].
func (col *collector) storedUploads() (all []StoredUpload) {
	if !col.q.uploads {
		return nil
	}
	for _, u := range col.listing.uploads {
		_, inHistory := col.unwanted[u.stem]
		one := StoredUpload{ID: u.id, Size: u.size}
		switch s := col.of[u]; {
		case s != nil && (s.shift != 0 || (col.q.volume != nil && col.q.volume.Clone())):
			one.Use = Borrowed
		case s != nil, inHistory:
			one.Use = Own
		case col.sourceRoots[u.root]:
			continue
		}
		all = append(all, one)
	}
	return all
}

// UploadsOfOthers returns the uploads of the Kafka topics that have none of the given names, by topic. Those
// are deleted topics whose objects are pending deletion. It omits the folders of long names, which topics share.
func (c *Catalog) UploadsOfOthers(ctx context.Context, sortedNames []string) (map[string][]StoredUpload, error) {
	s := &remnantSearch{Catalog: c, folders: map[string]*folder{}}
	if err := s.findFolders(ctx); err != nil {
		return nil, err
	}

	found := map[string][]StoredUpload{}
	err := each(ctx, slices.Sorted(maps.Keys(s.folders)), func(ctx context.Context, name string) error {
		topic := TopicOf(name)
		if _, known := slices.BinarySearch(sortedNames, topic); known || bucket.Truncated(name) {
			return nil
		}
		uploads, err := s.listFolder(ctx, s.folders[name])

		s.mu.Lock()
		defer s.mu.Unlock()
		for u := range uploads {
			found[topic] = append(found[topic], StoredUpload{ID: u.id, Size: u.size})
		}
		return err
	})
	return found, err
}

// PackBytes returns the part of the backup's packs that each of the topics accounts for. A pack has records
// of many topics, and outlives them, so a volume's packs are divided in proportion to the topics' pieces.
func (c *Catalog) PackBytes(ctx context.Context, topics []Topic) ([]int64, error) {
	parts := map[topicKey]int64{}
	for _, v := range c.volumes {
		for _, b := range v.backups {
			if err := c.dividePacks(ctx, b, parts); err != nil {
				return nil, err
			}
		}
	}

	bytes := make([]int64, len(topics))
	for i, t := range topics {
		bytes[i] = parts[topicKey{id: t.ID, name: t.Name, clone: t.Clone}]
	}
	return bytes, nil
}

// replacedWeight extrapolates the replaced pieces, which an index has for [tail.ReplicationLag], to the hour for
// which their packs stay.
const replacedWeight = 4

// dividePacks adds the packs of one backup to the parts of its topics.
func (c *Catalog) dividePacks(ctx context.Context, b *backup, parts map[topicKey]int64) (err error) {
	x := b.view.Load().Index
	if len(x.Partitions)+len(x.History) == 0 {
		return nil
	}
	if !c.opt.Scope.keepsAll() { // the other topics have their parts too
		x, err = b.ReadPartitions(ctx, c.opt.Store, 0, nil)
	}
	if objstore.IsObjectFault(err) { // the index is gone or damaged since the catalog was opened
		return nil
	} else if err != nil {
		return err
	}

	weights := map[topicKey]int64{}
	var total int64
	add := func(name, topicID string, pieces, replaced []tail.Piece) {
		key := topicKey{id: topicID, name: TopicOf(name)}
		if x.Clone {
			key.clone = b.volume
		}
		weight := 1 + sizeOfPieces(pieces) + replacedWeight*sizeOfPieces(replaced) // there may be no piece at all
		weights[key] += weight
		total += weight
	}
	for _, p := range x.Partitions {
		add(p.Name, p.TopicID, p.Pieces, p.Replaced)
	}
	for _, r := range x.History {
		add(r.Name, r.TopicID, r.Pieces, r.Replaced)
	}

	// Each part is taken from the remainder, so that rounding loses no byte.
	rest := b.packBytes
	byID := func(a, b topicKey) int { return cmp.Compare(a.id, b.id) }
	for _, key := range slices.SortedFunc(maps.Keys(weights), byID) {
		part := int64(float64(weights[key]) / float64(total) * float64(rest))
		parts[key] += part
		rest, total = rest-part, total-weights[key]
	}
	return nil
}

func sizeOfPieces(pieces []tail.Piece) (size int64) {
	for _, p := range pieces {
		size += p.Size
	}
	return size
}
