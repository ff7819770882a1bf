package disaster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
)

func (w *world) useSettings(uploads *[4]atomic.Int64) {
	w.settings = &settings{
		w: w, random: rand.New(rand.NewPCG(w.seed, 1)), alwaysEncrypt: w.seed%3 == 0, uploads: uploads,
		encodings: map[string]uint32{}, compressions: map[string]*bucket.Compression{},
	}
	w.settings.rotate()
}

// settings has the store's keys, and the encoding that each volume is set to. Every volume can
// decrypt, as with encryption.decrypt_only.
type settings struct {
	w             *world
	alwaysEncrypt bool
	uploads       *[4]atomic.Int64 // of segments, by encoding

	mu           sync.Mutex       // guards the fields below
	random       *rand.Rand       // separate from the scenario's, so that a seed keeps its scenario
	keys         codec.StaticKeys // newest first
	encodings    map[string]uint32
	compressions map[string]*bucket.Compression
}

// change may change the settings of the volumes, or rotate the key.
func (s *settings) change() {
	switch s.roll(8) {
	case 0:
		s.w.note("rotate the key")
		s.rotate()
	case 1, 2, 3:
		b := s.w.brokers[s.roll(len(s.w.brokers))]
		s.mu.Lock()
		delete(s.encodings, b.name)
		s.mu.Unlock()
		s.w.note("%s is set to encoding %d", b.name, s.encodingOf(b.name))
	}
}

func (s *settings) roll(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

func (s *settings) rotate() {
	key, err := codec.NewKey()
	s.w.must(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.keys) > 0 {
		key.DigestKey = s.keys[0].DigestKey
	}
	s.keys = append(codec.StaticKeys{key}, s.keys...)
}

// encodingOf returns the setting of a volume, and chooses one if it has none.
func (s *settings) encodingOf(volume string) uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	encoding, ok := s.encodings[volume]
	if !ok {
		encoding = s.random.Uint32N(4)
		if s.alwaysEncrypt {
			encoding |= remote.Encrypted
		}
		s.encodings[volume] = encoding
	}
	return encoding
}

// attach returns store with the current and future settings of a volume.
func (s *settings) attach(store objstore.Store, volume string) *bucket.Bucket {
	s.encodingOf(volume) // chosen here, so that the order of concurrent uploads does not matter
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.compressions[volume] == nil {
		s.compressions[volume] = bucket.NewCompression(bucket.CompressionOptions{Mode: func(string) bucket.Mode {
			if s.encodingOf(volume)&remote.Compressed == 0 {
				return bucket.CompressOff
			}
			return bucket.CompressAlways
		}})
	}
	return bucket.New(store, volumeKeys{s, volume}).WithCompression(s.compressions[volume])
}

func (s *settings) Loaded() []*codec.Key {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keys
}

func (s *settings) Lookup(ctx context.Context, name string) (*codec.Key, error) {
	return codec.StaticKeys(s.Loaded()).Lookup(ctx, name)
}

// volumeKeys implements codec.Keys for one volume.
type volumeKeys struct {
	*settings
	volume string
}

func (k volumeKeys) Active(context.Context) (*codec.Key, error) {
	if k.encodingOf(k.volume)&remote.Encrypted == 0 {
		return nil, nil
	}
	return k.Loaded()[0], nil
}

// decode returns the content of an object that has records or settings, and other objects as they
// are. It uses the readers of the age and zstd libraries, not those of tierfs.
func (s *settings) decode(key string, data []byte, metadata map[string]string) (_ []byte, err error) {
	encoding := remote.Plain
	if bytes.HasPrefix(data, []byte("age-encryption.org/v1\n")) {
		encoding |= remote.Encrypted
		if data, err = s.decrypt(data); err != nil {
			return nil, err
		}
	}
	confidential := func(part string) bool { return strings.Contains(key, part) }
	if s.alwaysEncrypt && encoding == remote.Plain && slices.ContainsFunc([]string{".log", ".side", "/manifest", "/tail"}, confidential) {
		return nil, fmt.Errorf("it is in the clear: %.40q", data)
	}
	if !strings.HasSuffix(key, ".log") {
		return data, nil
	}
	if bytes.HasPrefix(data, []byte("\x28\xb5\x2f\xfd")) {
		encoding |= remote.Compressed
		if data, err = decompress(data); err != nil {
			return nil, err
		}
	}
	s.uploads[encoding].Add(1)
	if metadata["encoding"] != fmt.Sprint(encoding) {
		return nil, fmt.Errorf("it has encoding %d, but the metadata %v", encoding, metadata)
	}
	return data, nil
}

func (s *settings) decrypt(data []byte) ([]byte, error) {
	var identities []age.Identity
	for _, key := range s.Loaded() {
		identities = append(identities, key.Identity)
	}
	r, err := age.Decrypt(bytes.NewReader(data), identities...)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

func decompress(data []byte) ([]byte, error) {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.DecodeAll(data, nil)
}
