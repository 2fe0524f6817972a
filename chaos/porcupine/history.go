// Reads history.jsonl, whose format chaos/src/recording/event.rs defines.

package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"

	"github.com/anishathalye/porcupine"
)

const historyFile = "history.jsonl"

// A history has the operations of each environment, in the order of their numbers.
type history []environment

type environment struct {
	name string
	// The Input of an operation is a step. Its Metadata is its line in the file.
	operations []porcupine.Operation
}

// An event is one line. All fields are nil for a kind that says nothing about releases.
type event struct {
	Read     *readEvent
	Publish  *publishEvent
	Delivery *deliveryEvent
	Held     *heldEvent
	End      *struct{ Dropped uint64 }
}

type request struct {
	Client      int
	Environment uint32
	SentUs      int64 `json:"sent_us"`
	EndedUs     int64 `json:"ended_us"`
	line        int
}

type readEvent struct {
	request
	// A string, or an object for a bound on staleness.
	Demand  any
	Outcome struct {
		Good            *release
		Refused, Failed *struct{}
	}
}

type publishEvent struct {
	request
	ExpectVersion *uint64 `json:"expect_version"`
	Digest        string
	Outcome       struct {
		Acknowledged             *release
		Refused, Failed, Unknown *struct{}
	}
}

type deliveryEvent struct {
	release
	Client      int
	Environment uint32
	AtUs        int64 `json:"at_us"`
}

type heldEvent struct {
	Environment uint32
	Releases    []release
}

// A collector gathers the events of one environment.
type collector struct {
	operations []porcupine.Operation
	unknown    []*publishEvent
	// Only the first sighting of each release is kept, because it implies the later ones.
	sightings map[release]porcupine.Operation
	// The releases that nodes hold after the run, by digest.
	held map[string]release
	// Whether a node was asked for its releases.
	wasAsked bool
}

type collectors map[uint32]*collector

// readHistory refuses a history with gaps, because a missing publish looks like a violation.
func readHistory(path string) (history, error) {
	all := collectors{}
	var last event
	err := eachLine(path, func(line int, text []byte) error {
		last = event{}
		if err := json.Unmarshal(text, &last); err != nil {
			return err
		}
		return all.add(last, line)
	})
	if err != nil {
		return nil, err
	}
	if last.End == nil {
		return nil, fmt.Errorf("%s has no end: let the run finish", path)
	}
	if last.End.Dropped > 0 {
		return nil, fmt.Errorf("%s lacks %d events: repeat the run on a quieter machine", path, last.End.Dropped)
	}
	var whole history
	for _, number := range slices.Sorted(maps.Keys(all)) {
		name := fmt.Sprintf("env-%06d", number)
		if len(all[number].unknown) > 0 && !all[number].wasAsked {
			return nil, fmt.Errorf("%s lacks the releases that nodes hold of %s: see the run's report for why", path, name)
		}
		whole = append(whole, environment{name: name, operations: all[number].finish()})
	}
	return whole, nil
}

// eachLine numbers the lines from 1, and passes each with its line break.
func eachLine(path string, visit func(line int, text []byte) error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	reader := bufio.NewReader(file)
	for line := 1; ; line++ {
		text, err := reader.ReadBytes('\n')
		if err != nil && err != io.EOF {
			return err
		}
		if len(text) == 0 {
			return nil
		}
		if err := visit(line, text); err != nil {
			return fmt.Errorf("line %d of %s: %w", line, path, err)
		}
	}
}

func (all collectors) add(e event, line int) error {
	switch {
	case e.Read != nil:
		e.Read.line = line
		return all.of(e.Read.Environment).addRead(e.Read)
	case e.Publish != nil:
		e.Publish.line = line
		return all.of(e.Publish.Environment).addPublish(e.Publish)
	case e.Delivery != nil:
		at := request{Client: e.Delivery.Client, EndedUs: e.Delivery.AtUs, line: line}
		all.of(e.Delivery.Environment).addSighting(at, e.Delivery.release)
	case e.Held != nil:
		all.of(e.Held.Environment).addHeld(e.Held.Releases)
	}
	return nil
}

func (all collectors) of(number uint32) *collector {
	if all[number] == nil {
		all[number] = &collector{sightings: map[release]porcupine.Operation{}, held: map[string]release{}}
	}
	return all[number]
}

func (c *collector) addRead(read *readEvent) error {
	switch outcome := read.Outcome; {
	case outcome.Good != nil && read.Demand == "linearizable":
		c.operations = append(c.operations, read.operation(linearizableRead{answer: *outcome.Good}))
	case outcome.Good != nil:
		c.addSighting(read.request, *outcome.Good)
	case outcome.Refused == nil && outcome.Failed == nil:
		return errors.New("the read has an outcome that history.go does not know")
	}
	return nil
}

// addPublish leaves out a failed publish, because it is certainly not applied.
func (c *collector) addPublish(publish *publishEvent) error {
	switch outcome := publish.Outcome; {
	case outcome.Acknowledged != nil:
		c.operations = append(c.operations, publish.applied(*outcome.Acknowledged))
	case outcome.Refused != nil:
		refused := refusedPublish{digest: publish.Digest, expectVersion: publish.ExpectVersion}
		c.operations = append(c.operations, publish.operation(refused))
	case outcome.Unknown != nil:
		c.unknown = append(c.unknown, publish)
	case outcome.Failed == nil:
		return errors.New("the publish has an outcome that history.go does not know")
	}
	return nil
}

func (c *collector) addSighting(at request, seen release) {
	if first, exists := c.sightings[seen]; !exists || at.EndedUs < first.Return {
		at.SentUs = at.EndedUs
		c.sightings[seen] = at.operation(sighting{seen: seen})
	}
}

func (c *collector) addHeld(releases []release) {
	c.wasAsked = true
	for _, held := range releases {
		c.held[held.Digest] = held
	}
}

// finish settles each unknown outcome by what the nodes hold, as etcd's robustness tests do with their logs. Otherwise
// each such publish would double the search. This hides no violation, because it only takes choices from Porcupine.
func (c *collector) finish() []porcupine.Operation {
	operations := slices.AppendSeq(c.operations, maps.Values(c.sightings))
	for _, publish := range c.unknown {
		if became, isHeld := c.held[publish.Digest]; isHeld {
			// The publish may take effect after its client gave up.
			publish.EndedUs = math.MaxInt64
			operations = append(operations, publish.applied(became))
		}
	}
	slices.SortFunc(operations, func(a, b porcupine.Operation) int { return lineOf(a) - lineOf(b) })
	return operations
}

func (p *publishEvent) applied(became release) porcupine.Operation {
	return p.operation(appliedPublish{digest: p.Digest, expectVersion: p.ExpectVersion, became: became})
}

func (r request) operation(input step) porcupine.Operation {
	return porcupine.Operation{ClientId: r.Client, Input: input, Call: r.SentUs, Return: r.EndedUs, Metadata: r.line}
}

func lineOf(operation porcupine.Operation) int {
	return operation.Metadata.(int)
}
