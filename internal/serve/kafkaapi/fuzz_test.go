package kafkaapi

import (
	"encoding/binary"
	"io"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fill gives the fields of a request values that lead far into its handler.
func fill(v reflect.Value, random *rand.Rand) {
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				fill(field, random)
			}
		}
	case reflect.Pointer:
		if random.IntN(4) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem(), random)
		}
	case reflect.Slice:
		n := random.IntN(4)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fill(v.Index(i), random)
		}
	case reflect.String:
		v.SetString([]string{"t", "t", "t", "", "x"}[random.IntN(5)])
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		highest := int64(1)<<(v.Type().Bits()-1) - 1
		v.SetInt([]int64{0, 0, 0, 0, 1, -1, -2, 17, min(10_000, highest), highest, -highest - 1}[random.IntN(11)])
	}
}

// randomRequests returns a request of each supported kind and version, each without its size.
func randomRequests(random *rand.Rand) (frames [][]byte) {
	for _, r := range routes() {
		for version := r.Min; version <= r.Max; version++ {
			request := r.Key.Request()
			fill(reflect.ValueOf(request).Elem(), random)
			request.SetVersion(version)
			frames = append(frames, kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)[4:])
		}
	}
	return frames
}

// send sends a request without its size, and returns false if the server closes the connection.
func (c *client) send(frame []byte) bool {
	if _, err := c.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)); err != nil {
		return false
	}
	var size [4]byte
	if _, err := io.ReadFull(c.conn, size[:]); err != nil {
		return false
	}
	_, err := io.CopyN(io.Discard, c.conn, int64(binary.BigEndian.Uint32(size[:])))
	return err == nil
}

// survives sends requests to a new server. The server must not panic, and must then serve its log.
func survives(t *testing.T, frames [][]byte) {
	inBubble(t, func(t *testing.T, w *world) {
		w.replica.Log("t-0").Upload(0, 10, 20).Tail(20, 25)
		w.store()
		c := w.start()

		for _, frame := range frames {
			if !c.send(frame) {
				c = c.another()
			}
		}
		c.another().expect(0, 25, nil)
	})
}

// FuzzFrames sends any bytes as a request, twice.
func FuzzFrames(f *testing.F) {
	frames := randomRequests(rand.New(rand.NewPCG(1, 0)))
	for i := 0; i < len(frames); i += 3 {
		f.Add(frames[i])
	}
	f.Fuzz(func(t *testing.T, frame []byte) { survives(t, [][]byte{frame, frame}) })
}

// FuzzHandlers sends sequences of valid requests with extreme values.
func FuzzHandlers(f *testing.F) {
	for seed := range uint64(20) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		frames := append(randomRequests(random), randomRequests(random)...)
		random.Shuffle(len(frames), func(i, j int) { frames[i], frames[j] = frames[j], frames[i] })
		survives(t, frames)
	})
}
