// Plants a stale read in a copy of a history.

package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"os"

	"github.com/anishathalye/porcupine"
)

// A plant replaces the answer of the linearizable read in a line.
type plant struct {
	line  int
	stale release
}

// choosePlant takes a read that was sent after its version was acknowledged, and gives it the version before. That is the
// least staleness that is certainly wrong. It takes the middle one, so that a checker must get far to find it.
// The history must be linearizable.
func (h history) choosePlant() (plant, error) {
	var plants []plant
	for _, environment := range h {
		publishes := map[uint64]porcupine.Operation{}
		for _, operation := range environment.operations {
			if publish, isApplied := operation.Input.(appliedPublish); isApplied {
				publishes[publish.became.Version] = operation
			}
		}
		for _, operation := range environment.operations {
			read, isRead := operation.Input.(linearizableRead)
			version := read.answer.Version
			if isRead && version > 1 && publishes[version].Return < operation.Call {
				stale := publishes[version-1].Input.(appliedPublish).became
				plants = append(plants, plant{line: lineOf(operation), stale: stale})
			}
		}
	}
	if len(plants) == 0 {
		return plant{}, errors.New("no linearizable read follows a second publish: use a scenario that has both")
	}
	return plants[len(plants)/2], nil
}

// write copies a history, and changes only the version and the digest of the read.
func (p plant) write(from, to string) error {
	file, err := os.Create(to)
	if err != nil {
		return err
	}
	writer := bufio.NewWriter(file)
	err = eachLine(from, func(line int, text []byte) error {
		if line == p.line {
			return p.writeRead(writer, text)
		}
		_, err := writer.Write(text)
		return err
	})
	return errors.Join(err, writer.Flush(), file.Close())
}

func (p plant) writeRead(writer *bufio.Writer, text []byte) error {
	type object = map[string]any
	var fields map[string]object
	decoder := json.NewDecoder(bytes.NewReader(text))
	// A float would round large integers.
	decoder.UseNumber()
	if err := decoder.Decode(&fields); err != nil {
		return err
	}
	answer := fields["read"]["outcome"].(object)["good"].(object)
	answer["version"] = p.stale.Version
	answer["digest"] = p.stale.Digest
	return json.NewEncoder(writer).Encode(fields)
}
