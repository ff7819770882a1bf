package codec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/tierfs/tierfs/internal/objstore"
)

func must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// text returns n bytes that are compressible, but not trivially so.
func text(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	for i := range b {
		b[i] = "abcd"[b[i]%4]
	}
	return b
}

type spool struct{ bytes.Buffer }

func (s *spool) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(s.Bytes()).ReadAt(p, off)
}

// bytesOf reads a body, and verifies its checksum.
func bytesOf(t testing.TB, body objstore.Body) []byte {
	t.Helper()
	b := must(io.ReadAll(body.Reader()))(t)
	if objstore.BytesBody(b).CRC64NVME != body.CRC64NVME {
		t.Fatal("the body does not have its checksum")
	}
	return b
}

func compress(t testing.TB, content []byte) []byte {
	return bytesOf(t, must(NewCompressor(1).Compress(t.Context(), NewChecksums(true), new(spool), objstore.BytesBody(content), Label{1}))(t))
}

func encrypt(t testing.TB, key *Key, content []byte) []byte {
	return bytesOf(t, must(Encrypt(t.Context(), NewChecksums(true), key, objstore.BytesBody(content), Label{1}))(t))
}

// The libraries' own readers decode whole objects, and agree with ours on random ranges.
func TestLibrariesAgree(t *testing.T) {
	key, random := must(NewKey())(t), rand.New(rand.NewPCG(1, 2))
	unzstd := must(zstd.NewReader(nil))(t)
	defer unzstd.Close()
	for _, size := range []int{1, chunkSize - 1, chunkSize, chunkSize + 1, FrameSize - 1, FrameSize, FrameSize + 1, 3 * FrameSize} {
		content := text(size)
		compressed, encrypted := compress(t, content), encrypt(t, key, content)
		theirs, n, err := age.DecryptReaderAt(bytes.NewReader(encrypted), EncryptedSize(int64(size)), key.Identity)
		if err != nil || !bytes.Equal(must(io.ReadAll(io.NewSectionReader(theirs, 0, n)))(t), content) {
			t.Fatalf("age decrypts %d bytes to %d others, %v", size, n, err)
		}
		if !bytes.Equal(must(unzstd.DecodeAll(compressed, nil))(t), content) {
			t.Fatalf("zstd decompresses %d bytes to others", size)
		}
		for _, ours := range []struct {
			object []byte
			Decoder
		}{
			{compressed, must(OpenCompressed(NewDecoders(), ReadFrom(bytes.NewReader(compressed)), int64(len(compressed)), 0, Label{1}))(t)},
			{encrypted, must(OpenEncrypted(t.Context(), StaticKeys{key}, ReadFrom(bytes.NewReader(encrypted)), int64(len(encrypted)), Label{1}))(t)},
		} {
			for range 10 {
				off := random.Int64N(int64(size))
				n := 1 + random.Int64N(int64(size)-off)
				at, stored := ours.Locate(off, n)
				if got := must(io.ReadAll(ours.Decode(bytes.NewReader(ours.object[at:at+stored]), off, n)))(t); !bytes.Equal(got, content[off:off+n]) {
					t.Fatalf("%d bytes at %d of %d are wrong", n, off, size)
				}
			}
		}
	}
}

// Whenever the content changes, a body gives the bytes of its first pass or an error. A new body for
// the same content, as after a restart, has another key and nonce.
func TestNeverSealsOtherBytes(t *testing.T) {
	key, content := must(NewKey())(t), text(3*chunkSize)
	body := must(Encrypt(t.Context(), NewChecksums(true), key, objstore.BytesBody(content), Label{}))(t)
	first := bytesOf(t, body)
	for _, at := range []int{0, chunkSize, len(content) - 1} {
		_, _ = body.R.ReadAt(make([]byte, 1), int64(HeaderSize+(at/chunkSize+1)%3*sealedSize)) // the body keeps one chunk
		content[at]++
		got, err := io.ReadAll(body.Reader())
		if !errors.Is(err, ErrChanged) || !bytes.HasPrefix(first, got) || len(got) != HeaderSize+at/chunkSize*sealedSize {
			t.Errorf("a change at %d: the retry sent %d bytes, %v", at, len(got), err)
		}
		buf := make([]byte, sealedSize)
		if n, _ := body.R.ReadAt(buf, int64(len(got))); n > 0 || !bytes.Equal(buf, make([]byte, sealedSize)) {
			t.Errorf("a change at %d: a second read has put bytes of the chunk into the caller's buffer", at)
		}
		content[at]--
	}
	if !bytes.Equal(bytesOf(t, body), first) {
		t.Error("a retry sends other bytes")
	}
	second := encrypt(t, key, content)
	for _, part := range [][2]int{{HeaderSize - nonceSize, HeaderSize}, {HeaderSize, HeaderSize + 32}} {
		if bytes.Equal(first[part[0]:part[1]], second[part[0]:part[1]]) {
			t.Errorf("two uploads have the same bytes at %v", part)
		}
	}
}

// A frame is refused in bounded memory if it claims a huge size, or inflates without saying so.
func TestHugeFrames(t *testing.T) {
	magic := []byte{0x28, 0xB5, 0x2F, 0xFD}
	run := []byte{0x02, 0x00, 0x10, 'x'} // a block of 128 KiB of one byte
	end := []byte{0x01, 0x00, 0x00, 1, 2, 3, 4}
	for name, frame := range map[string][]byte{
		"content size": slices.Concat(magic, []byte{0xE4}, binary.LittleEndian.AppendUint64(nil, 1<<40), run, end),
		"window":       slices.Concat(magic, []byte{0x04, 0xF8}, run, end),
		"4 GiB":        slices.Concat(magic, []byte{0x04, 0x40}, bytes.Repeat(run, 1<<15), end),
	} {
		object := slices.Concat(frame, marshalTail(appendEntry(nil, len(frame), FrameSize, frameChecksum(frame)), Label{}))
		d := must(OpenCompressed(NewDecoders(), ReadFrom(bytes.NewReader(object)), int64(len(object)), 0, Label{}))(t)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := DecodeAll(d, object)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, ErrCorrupt) || allocated > 8<<20 {
			t.Errorf("%s: %v, after allocating %d bytes", name, err, allocated)
		}
	}
}

func TestSealAndUnseal(t *testing.T) {
	ctx, content := t.Context(), text(chunkSize+1)
	keys := StaticKeys{must(NewKey())(t)}
	sealed := must(Seal(ctx, keys, "a/manifest", content))(t)
	if bytes.Contains(sealed, content[:32]) || !bytes.Equal(must(Unseal(ctx, keys, "copy/manifest", sealed))(t), content) {
		t.Error("the object is not encrypted, or does not decrypt under another prefix")
	}
	if _, err := Unseal(ctx, keys, "a/cluster", sealed); !errors.Is(err, ErrCorrupt) {
		t.Errorf("under another name: %v", err)
	}
	if _, err := Unseal(ctx, StaticKeys(nil), "a/manifest", sealed); !errors.Is(err, ErrKey) {
		t.Errorf("without the key: %v", err)
	}
	if plain := must(Seal(ctx, StaticKeys(nil), "a/manifest", content))(t); !bytes.Equal(must(Unseal(ctx, keys, "a/manifest", plain))(t), content) {
		t.Error("a plain object is not read as it is")
	}
}

// Any seek table is refused, or describes frames that lie in the object and decode in bounded memory.
// The fuzzer's bytes are both a whole object, and the entries of a table with a valid checksum.
func FuzzSeekTable(f *testing.F) {
	valid := compress(f, text(2000))
	frames := valid[:len(valid)-tailSize(1)]
	f.Add(valid, []byte{})
	f.Add(frames, appendEntry(nil, len(frames), 2000, frameChecksum(frames)))
	f.Fuzz(func(t *testing.T, object, entries []byte) {
		if entries = entries[:len(entries)/entrySize*entrySize]; len(entries) > 0 {
			object = slices.Concat(object, marshalTail(entries, Label{1}))
		}
		d, err := OpenCompressed(NewDecoders(), ReadFrom(bytes.NewReader(object)), int64(len(object)), 0, Label{1})
		if err == nil {
			off, n := d.Locate(0, d.Size())
			_, err = io.Copy(io.Discard, d.Decode(bytes.NewReader(object[off:off+n]), 0, d.Size()))
		}
		if err != nil && !errors.Is(err, ErrCorrupt) {
			t.Fatal(err)
		}
	})
}

// An object is refused, or decrypts to the content that was encrypted.
func FuzzHeader(f *testing.F) {
	// The key is fixed, because the fuzzer's workers are separate processes.
	key := &Key{Identity: must(age.ParseX25519Identity("AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"))(f)}
	content := text(100)
	f.Add(encrypt(f, key, content))
	f.Add([]byte(ageMagic))
	f.Fuzz(func(t *testing.T, object []byte) {
		d, err := OpenEncrypted(t.Context(), StaticKeys{key}, ReadFrom(bytes.NewReader(object)), int64(len(object)), Label{1})
		var got []byte
		if err == nil {
			got, err = DecodeAll(d, object)
		}
		if (err == nil && !bytes.Equal(got, content)) || (err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrKey)) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
	})
}
