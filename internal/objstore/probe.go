package objstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

const (
	cleanTimeout   = 10 * time.Second // for removing the scratch objects of a failed probe
	inspectTimeout = 30 * time.Second // for all requests of an Inspector
)

// Features describes the capabilities that Probe found in a store.
type Features struct {
	// EnforcesChecksum is set if the store rejects a Put whose bytes do not match Body.CRC64NVME.
	EnforcesChecksum bool
	// ReturnsChecksum is set if Head returns the checksum.
	ReturnsChecksum bool
	// ConditionalPut is set if IfAbsent keeps an existing object.
	ConditionalPut bool
	// Metadata is set if Head returns metadata unchanged.
	Metadata bool
}

// Report is the result of a probe.
type Report struct {
	Features Features
	Steps    []Step   // in the order in which they ran
	Warnings []string // store settings that conflict with tierfs; one line each
	// NotChecked lists the settings that could not be read, each with the reason.
	NotChecked []string
}

// Step is one operation of a probe and how long it took.
type Step struct {
	Name string
	Took time.Duration
}

type probe struct {
	s        probeClient
	prefix   string
	key      string
	body     []byte
	report   Report
	deleted  bool      // the scratch keys are deleted
	uploaded time.Time // the scratch object's upload time on the store's clock

	// announced has the lifecycle rules in the responses for the scratch object, and nil for none.
	announced []*LifecycleRule

	denied      denials
	undeletable error // set if the credentials may not delete
}

// Probe runs every operation on scratch keys below prefix ("" for the root of the bucket), and
// determines the store's features. s must be bare: Probe retries only throttled requests and bad
// connections, so that a wrong setting is reported immediately. Probe deletes its scratch objects
// if the store allows it, and also those that a killed probe left more than an hour ago. The error
// is one line that names the wrong setting, as far as the store reveals it, or every missing
// permission.
func Probe(ctx context.Context, s Store, prefix string) (Report, error) {
	p := &probe{s: probeClient{s}, prefix: strings.TrimSuffix(prefix, "/"), body: make([]byte, 4096)}
	rand.Read(p.body) // never fails
	p.key = strings.TrimPrefix(p.prefix+"/probe-"+strings.ToLower(rand.Text()), "/")
	defer p.clean(ctx)
	steps := []struct {
		name  string
		run   func(context.Context) error
		right Permission // the permission tested; a step without one is skipped after a denial
	}{
		{"put", p.put, PermissionPut}, {"head", p.head, PermissionGet}, {"get", p.get, PermissionGet}, {"list", p.list, PermissionList},
		{"conditional put", p.conditional, ""}, {"wrong checksum", p.wrongChecksum, ""}, {"delete", p.delete, PermissionDelete},
	}
	for _, step := range steps {
		followsFailure := step.right == "" && (p.denied.first != nil || p.undeletable != nil)
		nothingToGet := step.right == PermissionGet && p.denied.has(PermissionPut)
		if followsFailure || nothingToGet {
			continue
		}
		start := time.Now()
		err := step.run(ctx)
		p.report.Steps = append(p.report.Steps, Step{step.name, time.Since(start)})
		if err == nil {
			continue
		}
		err = fmt.Errorf("probe of the store failed at %s: %w", step.name, err)
		if step.right == "" || !errors.Is(err, ErrAuth) {
			return p.report, err
		}
		p.denied.add(step.right, err)
	}
	if err := p.denied.err(s); err != nil {
		return p.report, err
	}
	_ = p.deleteAbandoned(ctx) // best effort: scratch keys
	p.inspect(ctx, s)
	return p.report, nil
}

// clean removes the scratch objects of a failed probe, even if ctx has ended.
func (p *probe) clean(ctx context.Context) {
	if p.deleted || len(p.report.Steps) < 2 {
		return // already deleted, or the first Put failed
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanTimeout)
	defer cancel()
	_ = p.s.Delete(ctx, p.key, p.key+"-bad") // best effort: scratch keys
}

func (p *probe) put(ctx context.Context) error {
	if err := p.tryDelete(ctx); err != nil {
		return err
	}
	result, err := p.s.Put(ctx, p.key, BytesBody(p.body), PutOptions{Metadata: map[string]string{"probe": "1"}, LikeSegment: true})
	p.announced = append(p.announced, result.Expiration)
	if errors.Is(err, ErrAuth) && p.scratchExists(ctx) {
		return nil
	}
	return err
}

func (p *probe) head(ctx context.Context) error {
	info, err := p.s.Head(ctx, p.key)
	if err != nil {
		return err
	}
	if info.Size != int64(len(p.body)) {
		return notAStore("an object of %d bytes was read back with %d", len(p.body), info.Size)
	}
	p.announced = append(p.announced, info.Expiration)
	p.report.Features.Metadata = info.Metadata["probe"] == "1"
	p.report.Features.ReturnsChecksum = info.HasCRC && info.CRC64NVME == BytesBody(p.body).CRC64NVME
	return nil
}

func (p *probe) get(ctx context.Context) error {
	const off, n = 1000, 2000
	got, err := p.s.Read(ctx, p.key, off, n)
	if err != nil {
		return err
	}
	if !bytes.Equal(got, p.body[off:off+n]) {
		return notAStore("a ranged read returned the wrong bytes")
	}
	return nil
}

func (p *probe) list(ctx context.Context) error {
	if p.denied.has(PermissionPut) {
		page, err := p.s.List(ctx, p.prefix, "", ListOptions{})
		if err == nil {
			p.readAny(ctx, page)
		}
		return err
	}
	page, err := p.s.List(ctx, p.key, "", ListOptions{})
	if err != nil {
		return err
	}
	if len(page.Objects) != 1 || page.Objects[0].Key != p.key || page.Objects[0].Size != int64(len(p.body)) {
		return notAStore("a listing omits an existing object")
	}
	p.uploaded = page.Objects[0].Modified
	return nil
}

func (p *probe) conditional(ctx context.Context) error {
	_, err := p.s.Put(ctx, p.key, BytesBody(p.body[1:]), PutOptions{IfAbsent: true})
	p.report.Features.ConditionalPut = errors.Is(err, ErrExists)
	return unlessUnsupported(err)
}

func (p *probe) wrongChecksum(ctx context.Context) error {
	body := BytesBody(p.body)
	body.CRC64NVME ^= 1
	_, err := p.s.Put(ctx, p.key+"-bad", body, PutOptions{})
	p.report.Features.EnforcesChecksum = errors.Is(err, ErrChecksum)
	return unlessUnsupported(err)
}

// Lacking reports whether err, the result of a Put that used an optional feature, means that the
// store lacks the feature. Stores report this with many different errors.
func Lacking(err error) bool {
	return err != nil && !errors.Is(err, ErrExists) && !errors.Is(err, ErrChecksum) && unlessUnsupported(err) == nil
}

// unlessUnsupported filters the error of a Put that used an optional feature. It returns nil for any
// rejection that may only mean that the store lacks the feature.
func unlessUnsupported(err error) error {
	if Retryable(err) || errors.Is(err, ErrAuth) || errors.Is(err, ErrConfig) || errors.Is(err, context.Canceled) {
		return err
	}

	// A lock or a limit also refuses the writes that use no optional feature.
	var refusal interface{ Locked() bool }
	locked := errors.As(err, &refusal) && refusal.Locked()
	if locked || errors.Is(err, ErrFull) || errors.Is(err, ErrVersionLimit) {
		return err
	}
	return nil
}

func (p *probe) delete(ctx context.Context) error {
	if p.undeletable != nil {
		return p.undeletable
	}
	if err := p.s.Delete(ctx, p.key, p.key+"-bad"); err != nil || p.denied.first != nil {
		return err
	}
	if _, err := p.s.Head(ctx, p.key); !errors.Is(err, ErrNotFound) {
		if err == nil {
			return notAStore("an object still exists after it was deleted")
		}
		return err
	}
	p.deleted = true
	return nil
}

// scratchAge is the age, on the store's clock, after which a scratch object counts as abandoned. It
// is far longer than a probe can take.
const scratchAge = time.Hour

// scratchKey matches the last part of a scratch object's key.
var scratchKey = regexp.MustCompile(`^probe-[a-z2-7]{26}(-bad)?$`)

// deleteAbandoned deletes the scratch objects that killed probes left.
func (p *probe) deleteAbandoned(ctx context.Context) error {
	dir := DirPrefix(p.prefix)
	page, err := p.s.List(ctx, dir+"probe-", "", ListOptions{})
	if err != nil {
		return err
	}
	var old []string
	for _, o := range page.Objects {
		if scratchKey.MatchString(strings.TrimPrefix(o.Key, dir)) && p.uploaded.Sub(o.Modified) > scratchAge {
			old = append(old, o.Key)
		}
	}
	if len(old) == 0 {
		return nil
	}
	return p.s.Delete(ctx, old...)
}

func notAStore(format string, args ...any) error {
	return fmt.Errorf("%w: endpoint does not behave like an object store: %s", ErrConfig, fmt.Sprintf(format, args...))
}

// Clock returns the current time on the store's clock. It uploads a small object, reads its
// modification time and deletes it. The object is named like a probe's scratch object, so a later
// probe removes it after a crash.
func Clock(ctx context.Context, s Store, prefix string) (time.Time, error) {
	key := "probe-" + strings.ToLower(rand.Text())
	if prefix != "" {
		key = prefix + "/" + key
	}
	if _, err := s.Put(ctx, key, BytesBody([]byte("clock")), PutOptions{}); err != nil {
		return time.Time{}, err
	}
	info, err := s.Head(ctx, key)
	return info.Modified, errors.Join(err, s.Delete(ctx, key))
}
