// The sequential specification of one environment.
//
// It follows WriteRequest in admin.proto, Demand in config.proto, and the invariants I1 and I9. Keep it independent
// of the checker in chaos/src, because a shared mistake would pass both.

package main

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// model has the newest release as its state. Version 0 means that nothing is published yet.
var model = porcupine.Model{
	Init: func() any { return release{} },
	Step: func(state, input, _ any) (bool, any) { return input.(step).apply(state.(release)) },
}

type release struct {
	Version uint64 `json:"version"`
	Digest  string `json:"digest"`
}

// A step is a request together with its answer.
type step interface {
	fmt.Stringer
	// apply reports whether the answer is right where newest is the newest release, and returns the newest one afterwards.
	apply(newest release) (bool, release)
}

// An appliedPublish gets the next version, and only if its condition holds.
type appliedPublish struct {
	digest        string
	expectVersion *uint64
	became        release
}

func (p appliedPublish) apply(newest release) (bool, release) {
	next := release{Version: newest.Version + 1, Digest: p.digest}
	return holds(p.expectVersion, newest) && p.became == next, next
}

func (p appliedPublish) String() string {
	return fmt.Sprintf("the publish of %.12s %s became %s", p.digest, condition(p.expectVersion), p.became)
}

// A refusedPublish is a version conflict, which is right only if its condition does not hold.
type refusedPublish struct {
	digest        string
	expectVersion *uint64
}

func (p refusedPublish) apply(newest release) (bool, release) {
	return !holds(p.expectVersion, newest), newest
}

func (p refusedPublish) String() string {
	return fmt.Sprintf("the publish of %.12s %s got a version conflict", p.digest, condition(p.expectVersion))
}

// A linearizableRead answers the newest release.
type linearizableRead struct{ answer release }

func (r linearizableRead) apply(newest release) (bool, release) {
	return r.answer == newest, newest
}

func (r linearizableRead) String() string {
	return fmt.Sprintf("a linearizable read answered %s", r.answer)
}

// A sighting is a plain read or a delivery to a watch. It may be stale, but its version is committed.
type sighting struct{ seen release }

func (s sighting) apply(newest release) (bool, release) {
	return s.seen.Version <= newest.Version, newest
}

func (s sighting) String() string {
	return fmt.Sprintf("a plain read or a watch got %s", s.seen)
}

func (r release) String() string {
	if r.Version == 0 {
		return "no release"
	}
	return fmt.Sprintf("version %d (%.12s)", r.Version, r.Digest)
}

func holds(expectVersion *uint64, newest release) bool {
	return expectVersion == nil || *expectVersion == newest.Version
}

func condition(expectVersion *uint64) string {
	if expectVersion == nil {
		return "without a condition"
	}
	return fmt.Sprintf("expecting version %d", *expectVersion)
}
