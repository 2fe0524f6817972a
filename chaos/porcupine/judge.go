// Asks Porcupine for an order of each environment's operations, and explains why there is none.

package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// A violation is an error that proves a defect. Any other error leaves the question open.
type violation string

func (v violation) Error() string { return string(v) }

func isViolation(err error) bool {
	return errors.As(err, new(violation))
}

// judge searches one environment at a time, because Porcupine keeps each state that it visits. The timeout applies to each.
func (h history) judge(timeout time.Duration) error {
	var problems []error
	for _, environment := range h {
		switch porcupine.CheckOperationsTimeout(model, environment.operations, timeout) {
		case porcupine.Illegal:
			problems = append(problems, environment.explain(timeout))
		case porcupine.Unknown:
			problems = append(problems, fmt.Errorf("Porcupine did not decide %s within %s", environment.name, timeout))
		}
	}
	return errors.Join(problems...)
}

// explain names the end of the longest order, and the operation that must follow it but cannot. It searches again,
// because a search that keeps its orders is much slower.
func (e environment) explain(timeout time.Duration) violation {
	_, info := porcupine.CheckOperationsVerbose(model, e.operations, timeout)
	var longest []porcupine.Operation
	for _, order := range info.PartialLinearizationsOperations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	newest := "nothing is published"
	isOrdered := map[int]bool{}
	for _, operation := range longest {
		isOrdered[lineOf(operation)] = true
		if _, isApplied := operation.Input.(appliedPublish); isApplied {
			newest = describe(operation)
		}
	}
	rest := slices.DeleteFunc(slices.Clone(e.operations), func(o porcupine.Operation) bool { return isOrdered[lineOf(o)] })
	stuck := slices.MinFunc(rest, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	return violation(fmt.Sprintf("%s is not linearizable\n  after: %s\n  no order explains: %s", e.name, newest, describe(stuck)))
}

func describe(operation porcupine.Operation) string {
	end := "an unknown time"
	if operation.Return != math.MaxInt64 {
		end = seconds(operation.Return)
	}
	return fmt.Sprintf("%s [line %d, client %d, %s to %s]",
		operation.Input, lineOf(operation), operation.ClientId, seconds(operation.Call), end)
}

func seconds(us int64) string {
	return fmt.Sprintf("%.6f s", float64(us)/1e6)
}

// count returns the number of operations whose step has the type S.
func count[S step](h history) int {
	total := 0
	for _, environment := range h {
		for _, operation := range environment.operations {
			if _, matches := operation.Input.(S); matches {
				total++
			}
		}
	}
	return total
}
