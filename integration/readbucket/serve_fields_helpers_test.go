//go:build nightly

package readbucket

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// exchange sends an encoded request on a new connection, and reads the response.
func exchange(ctx context.Context, address string, request kmsg.Request) (kmsg.Response, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("fields")).AppendRequest(nil, request, 1)); err != nil {
		return nil, err
	}
	header := make([]byte, 8)
	if _, err := io.ReadFull(conn, header); err != nil {
		return nil, fmt.Errorf("%T %+v: %w", request, request, err)
	}
	body := make([]byte, binary.BigEndian.Uint32(header)-4)
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, err
	}

	response := request.ResponseKind()
	if response.IsFlexible() && request.Key() != int16(kmsg.ApiVersions) {
		body = body[1:]
	}
	return response, response.ReadFrom(body)
}

// fields has every value of a response by its path, such as
// "Fetch.Topics[t].Partitions[0].ErrorCode". An element is named by its identity, because the order
// of a response means nothing.
type fields map[string]string

func fieldsOf(response kmsg.Response) fields {
	f := fields{}
	f.add(kmsg.NameForKey(response.Key()), reflect.ValueOf(response))
	return f
}

func (f fields) add(path string, v reflect.Value) {
	switch value := v.Interface().(type) {
	case kmsg.Tags:
		f[path] = fmt.Sprint(value.Len())
	case []byte:
		f[path] = string(value)
	case []int32, []int64:
		f[path] = fmt.Sprint(value)
	default:
		f.addComposite(path, v)
	}
}

func (f fields) addComposite(path string, v reflect.Value) {
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		f.add(path, v.Elem())
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			f.add(path+"."+v.Type().Field(i).Name, v.Field(i))
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			f.add(fmt.Sprintf("%s[%s]", path, cmp.Or(identityOf(v.Index(i)), fmt.Sprint(i))), v.Index(i))
		}
	default:
		f[path] = fmt.Sprint(v.Interface())
	}
}

func identityOf(element reflect.Value) (identity string) {
	for _, name := range []string{"Topic", "TopicID", "Partition", "Group", "MemberID", "Name", "ResourceName", "Key"} {
		if v := reflect.Indirect(element.FieldByName(name)); v.IsValid() && v.Kind() == reflect.Array {
			identity += fmt.Sprintf("%.4x", v.Interface())
		} else if v.IsValid() {
			identity += fmt.Sprint(v.Interface())
		}
	}
	return identity
}

// difference is a field in which the responses to a request differ.
type difference struct {
	request         kmsg.Request
	path            string
	broker, replica fields
}

// values returns the field in both responses. It is "absent" in one that lacks it.
func (d difference) values() (broker, replica string) {
	get := func(f fields) string {
		if value, ok := f[d.path]; ok {
			return value
		}
		return "absent"
	}
	return get(d.broker), get(d.replica)
}

// beside returns another field of the same struct in both responses.
func (d difference) beside(name string) (broker, replica string) {
	d.path = d.path[:strings.LastIndexByte(d.path, '.')+1] + name
	return d.values()
}

var elementNames = regexp.MustCompile(`\[.*?]`)

// field returns the path without the names of its elements.
func (d difference) field() string { return elementNames.ReplaceAllString(d.path, "") }

// unintended returns the differences that intendedDifferences does not list, by path.
func unintended(request kmsg.Request, broker, replica fields) map[string]difference {
	all := maps.Clone(broker)
	maps.Copy(all, replica)

	found := map[string]difference{}
	for path := range all {
		d := difference{request, path, broker, replica}
		explains := func(i intended) bool { return i.fields.MatchString(d.field()) && (i.when == nil || i.when(d)) }
		if want, got := d.values(); want != got && !slices.ContainsFunc(intendedDifferences, explains) {
			found[path] = d
		}
	}
	return found
}

// comparison sends the same requests to a broker and to a read replica of its bucket.
type comparison struct {
	*readBucket
	replica string // its address
	random  *rand.Rand
	// versions has those that both accept, and sent the number of requests so far.
	versions map[int16][]int16
	sent     map[int16]int
	reported map[string]bool // by field
}

func pick[T any](c *comparison, choices ...T) T { return choices[c.random.IntN(len(choices))] }

// versioned gives the requests of each kind all versions in turn.
func (c *comparison) versioned(request kmsg.Request) kmsg.Request {
	versions := c.versions[request.Key()]
	request.SetVersion(versions[c.sent[request.Key()]%len(versions)])
	c.sent[request.Key()]++
	return request
}

// ask sends requests in parallel.
func (c *comparison) ask(address string, requests ...kmsg.Request) []kmsg.Response {
	c.T.Helper()
	responses := make([]kmsg.Response, len(requests))
	var all errgroup.Group
	for i, request := range requests {
		all.Go(func() (err error) {
			responses[i], err = exchange(c.Ctx, address, request)
			return err
		})
	}
	c.Must(all.Wait())
	return responses
}

// compare reports the differences between the responses to some requests.
func (c *comparison) compare(requests ...kmsg.Request) {
	want, got := c.ask(c.Bootstrap(), requests...), c.ask(c.replica, requests...)
	for i, request := range requests {
		c.report(unintended(request, fieldsOf(want[i]), fieldsOf(got[i])))
		c.compareRecords(request, want[i], got[i])
	}
}

// report fails the test once for each field.
func (c *comparison) report(differences map[string]difference) {
	for _, d := range differences {
		if c.reported[d.field()] {
			continue
		}
		c.reported[d.field()] = true

		want, got := d.values()
		request, _ := json.Marshal(d.request)
		c.T.Errorf("%s is %.80q, and the broker has %.80q, for %s", d.path, got, want, request)
	}
}

// compareRecords compares what an application gets of two fetches, as far as both reach.
func (c *comparison) compareRecords(request kmsg.Request, broker, replica kmsg.Response) {
	fetch, ok := request.(*kmsg.FetchRequest)
	if !ok {
		return
	}
	o := kgo.ProcessFetchPartitionOpts{Offset: fetch.Topics[0].Partitions[0].FetchOffset, IsolationLevel: kgo.ReadCommitted()}

	var offsets [2][]int64
	end := int64(math.MaxInt64)
	for i, response := range []kmsg.Response{broker, replica} {
		for _, p := range response.(*kmsg.FetchResponse).Topics[0].Partitions {
			if p.Partition != 0 {
				continue
			}
			decoded, next := kgo.ProcessFetchPartition(o, &p, kgo.DefaultDecompressor(), nil)
			decoded.EachRecord(func(r *kgo.Record) { offsets[i] = append(offsets[i], r.Offset) })
			end = min(end, next)
		}
	}

	isBeyond := func(offset int64) bool { return offset >= end }
	if want, got := slices.DeleteFunc(offsets[0], isBeyond), slices.DeleteFunc(offsets[1], isBeyond); !slices.Equal(got, want) {
		c.T.Errorf("got the records %v, and from the broker %v, for %+v", got, want, request)
	}
}
